package board

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/nonce"
)

// parseRange parses "A:B", where both numbers are decimal. An empty or reversed range is an error.
func parseRange(text string) (nonce.Range, error) {
	a, b, ok := strings.Cut(text, ":")
	if !ok {
		return nonce.Range{}, fmt.Errorf("range %.80q has no colon: write START:END, END not included", text)
	}
	start, err := parseBound(text, a)
	if err != nil {
		return nonce.Range{}, err
	}
	end, err := parseBound(text, b)
	if err != nil {
		return nonce.Range{}, err
	}
	r := nonce.Range{Start: start, End: end}
	return r, r.Validate()
}

func parseBound(text, bound string) (uint64, error) {
	n, err := strconv.ParseUint(bound, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("range %.80q: %.40s is above 18446744073709551615 (2^64-1)", text, bound)
	case err != nil:
		return 0, fmt.Errorf("range %.80q: %.40q is not a whole number", text, bound)
	}
	return n, nil
}

// RangeSet is a set of numbers, stored as runs. It is immutable, so copies may share memory. The zero RangeSet is empty.
type RangeSet struct {
	runs []nonce.Range // sorted, non-empty and non-adjacent
}

// NewRangeSet returns the union of ranges, which may be in any order. Empty and reversed ranges are ignored.
func NewRangeSet(ranges ...nonce.Range) RangeSet {
	sorted := slices.DeleteFunc(slices.Clone(ranges), func(r nonce.Range) bool { return r.Len() == 0 })
	slices.SortFunc(sorted, func(a, b nonce.Range) int { return cmp.Compare(a.Start, b.Start) })
	var s RangeSet
	for _, r := range sorted {
		s.push(r)
	}
	return s
}

// Single returns the set that contains only x, which must be below 2^64-1.
func Single(x uint64) RangeSet { return RangeSet{runs: []nonce.Range{{Start: x, End: x + 1}}} }

// push appends r, whose Start is not below that of any run. s must not be shared yet.
func (s *RangeSet) push(r nonce.Range) {
	if n := len(s.runs); n > 0 && r.Start <= s.runs[n-1].End {
		s.runs[n-1].End = max(s.runs[n-1].End, r.End)
		return
	}
	s.runs = append(s.runs, r)
}

// Runs yields the runs of s in ascending order.
func (s RangeSet) Runs() iter.Seq[nonce.Range] { return slices.Values(s.runs) }

// count returns the number of runs in s.
func (s RangeSet) count() int { return len(s.runs) }

// Values yields the numbers of s in ascending order.
func (s RangeSet) Values() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for _, r := range s.runs {
			for x := r.Start; x < r.End; x++ {
				if !yield(x) {
					return
				}
			}
		}
	}
}

// Empty reports whether s is empty.
func (s RangeSet) Empty() bool { return len(s.runs) == 0 }

// Len returns the count of numbers in s.
func (s RangeSet) Len() uint64 {
	var n uint64
	for _, r := range s.runs {
		n += r.Len()
	}
	return n
}

// end returns the largest number of s plus one, or 0 if s is empty.
func (s RangeSet) end() uint64 {
	if s.Empty() {
		return 0
	}
	return s.runs[len(s.runs)-1].End
}

// Contains reports whether x is in s.
func (s RangeSet) Contains(x uint64) bool {
	i := s.after(x)
	return i < len(s.runs) && s.runs[i].Start <= x
}

// covers reports whether every number of r is in s.
func (s RangeSet) covers(r nonce.Range) bool {
	if r.Len() == 0 {
		return true
	}
	i := s.after(r.Start)
	return i < len(s.runs) && s.runs[i].Start <= r.Start && r.End <= s.runs[i].End
}

// after returns the index of the first run that ends above x.
func (s RangeSet) after(x uint64) int {
	i, _ := slices.BinarySearchFunc(s.runs, x, func(r nonce.Range, x uint64) int {
		if r.End <= x {
			return -1
		}
		return 1
	})
	return i
}

// lowest returns the n lowest numbers of s.
func (s RangeSet) lowest(n uint64) (low RangeSet) {
	for _, r := range s.runs {
		if n == 0 {
			break
		}
		r.End = r.Start + min(r.Len(), n)
		low.runs, n = append(low.runs, r), n-r.Len()
	}
	return low
}

// Equal reports whether s and other contain the same numbers.
func (s RangeSet) Equal(other RangeSet) bool { return slices.Equal(s.runs, other.runs) }

// Union returns the numbers that are in s or other.
func (s RangeSet) Union(other RangeSet) RangeSet {
	switch {
	case s.Empty():
		return other
	case other.Empty():
		return s
	}
	u := RangeSet{runs: make([]nonce.Range, 0, len(s.runs)+len(other.runs))}
	a, b := s.runs, other.runs
	for len(a) > 0 || len(b) > 0 {
		if len(b) == 0 || len(a) > 0 && a[0].Start <= b[0].Start {
			u.push(a[0])
			a = a[1:]
		} else {
			u.push(b[0])
			b = b[1:]
		}
	}
	return u
}

// Subtract returns the numbers of s that are not in other.
func (s RangeSet) Subtract(other RangeSet) RangeSet {
	if s.Empty() || other.Empty() {
		return s
	}
	var d RangeSet
	b := other.runs
	for _, r := range s.runs {
		for len(b) > 0 && b[0].End <= r.Start {
			b = b[1:]
		}
		for _, cut := range b {
			if cut.Start >= r.End {
				break
			}
			if cut.Start > r.Start {
				d.runs = append(d.runs, nonce.Range{Start: r.Start, End: cut.Start})
			}
			r.Start = min(cut.End, r.End)
		}
		if r.Len() > 0 {
			d.runs = append(d.runs, r)
		}
	}
	return d
}

// String returns the canonical text of the set: its runs in ascending order, separated by commas, each as "A:B", or as "A" for a single
// number. The empty set gives "".
func (s RangeSet) String() string {
	var b []byte
	for i, r := range s.runs {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendUint(b, r.Start, 10)
		if r.Len() > 1 {
			b = append(b, ':')
			b = strconv.AppendUint(b, r.End, 10)
		}
	}
	return string(b)
}

// parseRangeSet parses exactly the format of RangeSet.String. Runs that are out of order, adjacent or empty, and numbers with leading
// zeros, are malformed. A text with more than maxRuns runs is rejected before memory is allocated for them.
func parseRangeSet(text string, maxRuns int) (RangeSet, error) {
	if text == "" {
		return RangeSet{}, nil
	}
	n := strings.Count(text, ",") + 1
	if n > maxRuns {
		return RangeSet{}, refuse(nonce.TooManyRuns, "%d runs, at most %d", n, maxRuns)
	}
	s := RangeSet{runs: make([]nonce.Range, 0, n)}
	for part := range strings.SplitSeq(text, ",") {
		r, err := parseRun(part)
		if err != nil {
			return RangeSet{}, err
		}
		if n := len(s.runs); n > 0 && r.Start <= s.runs[n-1].End {
			return RangeSet{}, refuse(nonce.Malformed, "run %.48q is out of order or touches the one before", part)
		}
		s.runs = append(s.runs, r)
	}
	return s, nil
}

func parseRun(text string) (nonce.Range, error) {
	a, b, pair := strings.Cut(text, ":")
	start, err := parseDecimal(a)
	if err != nil {
		return nonce.Range{}, err
	}
	if !pair {
		end, carry := bits.Add64(start, 1, 0)
		if carry != 0 {
			return nonce.Range{}, refuse(nonce.Malformed, "number %s is too large for a range", a)
		}
		return nonce.Range{Start: start, End: end}, nil
	}
	end, err := parseDecimal(b)
	switch {
	case err != nil:
		return nonce.Range{}, err
	case end <= start || end-start == 1:
		return nonce.Range{}, refuse(nonce.Malformed, "run %.48q is empty, reversed or should be one number", text)
	}
	return nonce.Range{Start: start, End: end}, nil
}

// parseDecimal parses a number in canonical form: no sign and no leading zeros.
func parseDecimal(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || len(text) > 1 && text[0] == '0' {
		return 0, refuse(nonce.Malformed, "%.48q is not a decimal number below 2^64", text)
	}
	return n, nil
}
