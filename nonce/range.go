package nonce

import (
	"fmt"
	"strconv"
)

// Range is the half-open interval [Start, End). It is empty if End <= Start. No range can contain 2^64-1.
type Range struct{ Start, End uint64 }

// Validate returns an error if r is empty or reversed.
func (r Range) Validate() error {
	switch {
	case r.Start == r.End:
		return fmt.Errorf("range %v is empty: its end is not part of it", r)
	case r.Start > r.End:
		return fmt.Errorf("range %v is reversed: it ends before it starts", r)
	}
	return nil
}

// Len returns the count of numbers in r.
func (r Range) Len() uint64 {
	if r.End <= r.Start {
		return 0
	}
	return r.End - r.Start
}

// Contains reports whether x is in r.
func (r Range) Contains(x uint64) bool { return r.Start <= x && x < r.End }

// String returns "A:B".
func (r Range) String() string {
	return strconv.FormatUint(r.Start, 10) + ":" + strconv.FormatUint(r.End, 10)
}
