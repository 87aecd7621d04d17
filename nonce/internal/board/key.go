package board

import (
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/nonce"
)

// MaxSegments is the maximum number of segments of done cells per worker and job. Measured: 4,096 scattered cells need 7.
const MaxSegments = 64

// Part is the type of record that a key holds for its job.
type Part uint8

const (
	// PartDefinition defines the job.
	PartDefinition Part = iota + 1
	// PartLease holds the cells that a worker is scanning.
	PartLease
	// PartDone holds one segment of the cells that a worker has finished.
	PartDone
	// PartFound holds a worker's results.
	PartFound
	// PartEnd holds the submitter's end record.
	PartEnd
	// PartStatus holds a worker's answer to the job.
	PartStatus
	// PartWaiver holds the submitter's list of workers whose cells count without shares.
	PartWaiver
	// PartOutcome holds one page of a record of how the job ended, which any node may publish.
	PartOutcome
	// PartJournal holds one page of a worker's runs in an exec job.
	PartJournal
	// PartInput holds one page of the submitter's list of items.
	PartInput
)

// Key is the parsed form of a work key.
type Key struct {
	Job     nonce.JobID
	Part    Part
	Segment int // for PartDone, 0..MaxSegments-1; for PartOutcome, PartJournal and PartInput, the page; otherwise 0
}

// String returns the key as it appears in the state.
func (k Key) String() string {
	base := nonce.Prefix + k.Job.String()
	switch k.Part {
	case PartLease:
		return base + "/lease"
	case PartDone:
		return base + "/done/" + strconv.Itoa(k.Segment)
	case PartFound:
		return base + "/found"
	case PartEnd:
		return base + "/end"
	case PartStatus:
		return base + "/status"
	case PartWaiver:
		return base + "/waiver"
	case PartOutcome:
		return base + "/outcome/" + strconv.Itoa(k.Segment)
	case PartJournal:
		return base + "/journal/" + strconv.Itoa(k.Segment)
	case PartInput:
		return base + "/input/" + strconv.Itoa(k.Segment)
	}
	return base
}

// ParseKey parses the format of Key.String. A job's key with a part that this version does not know is returned with Part 0 and no
// error. A key that belongs to no job is malformed.
func ParseKey(text string) (Key, error) {
	rest, ok := strings.CutPrefix(text, nonce.Prefix)
	if !ok {
		return Key{}, refuse(nonce.Malformed, "key %.80q does not start with %s", text, nonce.Prefix)
	}
	name, part, hasPart := strings.Cut(rest, "/")
	id, err := nonce.ParseJobID(name)
	if err != nil {
		return Key{}, refuse(nonce.Malformed, "key %.80q: %v", text, err)
	}
	k := Key{Job: id}
	switch {
	case !hasPart:
		k.Part = PartDefinition
	case part == "lease":
		k.Part = PartLease
	case part == "found":
		k.Part = PartFound
	case part == "end":
		k.Part = PartEnd
	case part == "status":
		k.Part = PartStatus
	case part == "waiver":
		k.Part = PartWaiver
	case strings.HasPrefix(part, "done/"):
		n, err := parseDecimal(part[len("done/"):])
		if err != nil || n >= MaxSegments {
			return Key{}, refuse(nonce.Malformed, "key %.80q: segment is not 0 to %d", text, MaxSegments-1)
		}
		k.Part, k.Segment = PartDone, int(n)
	case strings.HasPrefix(part, "outcome/"):
		return pageKey(id, PartOutcome, part, maxOutcomePages)
	case strings.HasPrefix(part, "journal/"):
		return pageKey(id, PartJournal, part, maxJournalPages)
	case strings.HasPrefix(part, "input/"):
		return pageKey(id, PartInput, part, maxInputPages)
	}
	return k, nil
}

// pageKey returns the key that ends in text, which has the form "name/number".
func pageKey(id nonce.JobID, part Part, text string, pages uint64) (Key, error) {
	_, number, _ := strings.Cut(text, "/")
	n, err := parseDecimal(number)
	if err != nil || n >= pages {
		return Key{}, refuse(nonce.Malformed, "key %.80q of job %v: page is not 0 to %d", text, id, pages-1)
	}
	return Key{Job: id, Part: part, Segment: int(n)}, nil
}
