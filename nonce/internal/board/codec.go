package board

import (
	"encoding/hex"
	"encoding/json"
	"math"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/nonce"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// ContentType is the content type of all values that this package encodes.
const ContentType = "application/json"

// Limits on what one worker publishes about one job.
const (
	MaxValue   = 64 << 10 // bytes of any value
	MaxSegment = 4 << 10  // bytes of a segment of done cells
	MaxLease   = 64       // cells leased, and cells lost, at a time
	MaxLoad    = 4096     // largest Lease.Load
	MaxEnd     = 256      // results in an End; each is twice as long, as it includes the worker

	maxSegmentRuns = MaxSegment / 2 // a run and its comma take at least 2 bytes
)

// Lease is a worker's current claim in a job. The zero Lease means that the worker is active in the job but idle.
type Lease struct {
	Cells RangeSet // cells being scanned or queued; at most MaxLease
	Lost  RangeSet // unfinished cells that the worker held when an earlier process of it died; at most MaxLease
	// Repeats are those of Cells that the worker took because another worker was overdue with them.
	Repeats RangeSet
	// Load is the time that the worker gives to other jobs, as a multiple of the time that it gives to this one: 0 to MaxLoad.
	Load int
	// Rate is the nonces per second that the worker tries in all attached jobs of the submitter. It is 0 in other jobs.
	Rate uint64
	// Program is zero except in exec jobs.
	Program ProgramLease
}

// begun returns the cells that are not known to be queued.
func (l Lease) begun() RangeSet { return l.Cells.Subtract(l.Program.Queued) }

// Segment is one part of the set of cells that a worker has finished in a job.
type Segment struct {
	Cells RangeSet
	// Results is the number of results that the worker had found when it wrote the segment, 0 to MaxResults. The cells count as done
	// only once that many results have arrived, so that no node considers a job finished before it has the results.
	Results int
	// HasShares reports whether the worker lists the shares of Cells. It does in a job that needs them, unless its version has none.
	HasShares bool
	Shares    []uint64 // ascending
}

// End is the final state of a job. Its submitter publishes it for as long as the job is defined.
type End struct {
	Done  uint64         // nonces searched
	Found []nonce.Result // each with its Worker; at most MaxEnd
}

// decimal is a uint64 that is encoded as a decimal string, because browsers and jq round JSON numbers above 2^53.
type decimal uint64

func (d decimal) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(d), 10), nil }

func (d *decimal) UnmarshalText(text []byte) error {
	n, err := parseDecimal(string(text))
	*d = decimal(n)
	return err
}

type jobJSON struct {
	Kind      string  `json:"kind"`
	Payload   string  `json:"payload"`
	Range     string  `json:"range"`
	Target    string  `json:"target"`
	Stop      string  `json:"stop"`
	Cell      decimal `json:"cell"`
	Name      string  `json:"name,omitempty"`
	Submitted decimal `json:"submitted"`
	Priority  decimal `json:"priority,omitempty"`
	Room      decimal `json:"room,omitempty"`
	Shares    bool    `json:"shares,omitempty"`
	Attached  bool    `json:"attached,omitempty"`
	Note      string  `json:"note,omitempty"`
	Repeat    bool    `json:"repeat_slow,omitempty"`
	Saves     bool    `json:"saves_progress,omitempty"`
}

type leaseJSON struct {
	Cells   string  `json:"cells"`
	Lost    string  `json:"lost,omitempty"`
	Repeats string  `json:"repeats,omitempty"`
	Load    decimal `json:"load,omitempty"`
	Rate    decimal `json:"speed,omitempty"`
	programJSON
}

type doneJSON struct {
	Cells   string  `json:"cells"`
	Results decimal `json:"results,omitempty"`
	Shares  *string `json:"shares,omitempty"`
}

type foundJSON struct {
	Results []resultJSON `json:"results"`
}

type endJSON struct {
	Done    decimal      `json:"done"`
	Results []resultJSON `json:"results"`
}

type resultJSON struct {
	Nonce  decimal `json:"nonce"`
	Hash   string  `json:"hash,omitempty"`
	Value  string  `json:"value,omitempty"`  // in place of the hash, in an exec job
	Worker string  `json:"worker,omitempty"` // set only in an End
	Took   decimal `json:"ms,omitempty"`
}

// millisOf rounds up, because 0 means that the duration is unknown.
func millisOf(d time.Duration) decimal { return decimal((d + time.Millisecond - 1) / time.Millisecond) }

func durationOf(ms decimal) time.Duration {
	return time.Duration(min(ms, math.MaxInt64/2/decimal(time.Millisecond))) * time.Millisecond
}

// writeResult returns r without its worker.
func writeResult(r nonce.Result) resultJSON {
	if r.Value != "" {
		return resultJSON{Nonce: decimal(r.Nonce), Value: r.Value, Took: millisOf(r.Took)}
	}
	return resultJSON{Nonce: decimal(r.Nonce), Hash: r.Hash.String()}
}

// read returns r without its worker.
func (r resultJSON) read() (nonce.Result, error) {
	if r.Hash == "" && r.Value != "" {
		result := ValueResult(uint64(r.Nonce), r.Value)
		result.Took = durationOf(r.Took)
		return result, nil
	}
	hash, err := nonce.ParseHash(r.Hash)
	return nonce.Result{Nonce: uint64(r.Nonce), Hash: hash}, err
}

// EncodeJob returns the definition of j, which must be valid. These bytes determine the job's ID.
func EncodeJob(j *nonce.Job) []byte {
	return encode(jobJSON{
		Kind:      j.Kind,
		Payload:   hex.EncodeToString(j.Payload),
		Range:     j.Range.String(),
		Target:    j.Target.String(),
		Stop:      j.Stop.String(),
		Cell:      decimal(j.Cell),
		Name:      j.Name,
		Submitted: decimal(j.Submitted.UnixMilli()),
		Priority:  decimal(j.Priority),
		Room:      decimal(j.Room),
		Shares:    j.Shares,
		Attached:  j.Attached,
		Note:      j.Note,
		Repeat:    j.RepeatSlow,
		Saves:     j.SavesProgress,
	})
}

// decodeJob decodes a definition and checks everything that does not depend on the job's kind.
func decodeJob(value []byte) (nonce.Job, error) {
	var v jobJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return nonce.Job{}, err
	}
	if len(v.Payload) > 2*nonce.MaxPayload {
		return nonce.Job{}, refuse(nonce.TooLarge, "payload has %d hex digits, at most %d", len(v.Payload), 2*nonce.MaxPayload)
	}
	payload, err := hex.DecodeString(v.Payload)
	if err != nil {
		return nonce.Job{}, refuse(nonce.Malformed, "payload is not hex")
	}
	j := nonce.Job{Kind: v.Kind, Payload: payload, Cell: uint64(v.Cell), Name: v.Name, Attached: v.Attached, Note: v.Note}
	j.Room, j.RepeatSlow, j.SavesProgress = int(min(v.Room, MaxRoom)), v.Repeat, v.Saves
	j.Priority, j.Shares = int(min(v.Priority, nonce.MaxPriority)), v.Shares
	if j.Range, err = parseRange(v.Range); err != nil {
		return nonce.Job{}, refuse(nonce.Malformed, "%v", err)
	}
	if j.Target, err = nonce.ParseTarget(v.Target); err != nil {
		return nonce.Job{}, refuse(nonce.Malformed, "%v", err)
	}
	if j.Stop, err = nonce.ParseStop(v.Stop); err != nil {
		return nonce.Job{}, refuse(nonce.Malformed, "%v", err)
	}
	if v.Submitted > maxMillis {
		return nonce.Job{}, refuse(nonce.Malformed, "submitted %d ms is beyond the year 9999", uint64(v.Submitted))
	}
	j.Submitted = time.UnixMilli(int64(v.Submitted)).UTC()
	switch {
	case len(j.Name) > nonce.MaxJobName:
		return nonce.Job{}, refuse(nonce.TooLarge, "name has %d bytes, at most %d", len(j.Name), nonce.MaxJobName)
	case j.Cell > 0 && j.Cells().Count() > nonce.MaxCells:
		return nonce.Job{}, refuse(nonce.TooManyCells, "%d cells, at most %d", j.Cells().Count(), nonce.MaxCells)
	}
	if err := j.ValidateReceived(); err != nil {
		return nonce.Job{}, refuse(nonce.Malformed, "%v", err)
	}
	return j, nil
}

// maxMillis is the end of the year 9999 in Unix milliseconds, the latest time that RFC 3339 can represent.
const maxMillis = 253402300799999

// EncodeLease encodes l, whose sets must be within MaxLease.
func EncodeLease(l Lease) []byte {
	return encode(leaseJSON{
		Cells: l.Cells.String(), Lost: l.Lost.String(), Repeats: l.Repeats.String(),
		Load: decimal(l.Load), Rate: decimal(l.Rate), programJSON: l.Program.encode(),
	})
}

// DecodeLease decodes a lease. The Board checks whether its cells belong to the job.
func DecodeLease(value []byte) (Lease, error) {
	var v leaseJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return Lease{}, err
	}
	l := Lease{Load: int(min(v.Load, MaxLoad)), Rate: uint64(v.Rate)}
	var err error
	if l.Cells, err = parseLeased(v.Cells); err != nil {
		return Lease{}, err
	}
	if l.Program, err = v.programJSON.decode(); err != nil {
		return Lease{}, err
	}
	if l.Repeats, err = parseLeased(v.Repeats); err != nil {
		return Lease{}, err
	}
	l.Lost, err = parseLeased(v.Lost)
	return l, err
}

func parseLeased(text string) (RangeSet, error) {
	s, err := parseRangeSet(text, MaxLease)
	if err == nil && s.Len() > MaxLease {
		return RangeSet{}, refuse(nonce.TooManyCells, "%d cells leased, at most %d", s.Len(), MaxLease)
	}
	return s, err
}

// EncodeDone encodes one segment of done cells. The caller must keep the result within MaxSegment bytes.
func EncodeDone(s Segment) []byte {
	v := doneJSON{Cells: s.Cells.String(), Results: decimal(s.Results)}
	if s.HasShares {
		shares := encodeShares(s.Shares)
		v.Shares = &shares
	}
	return encode(v)
}

// DecodeDone decodes one segment of done cells.
func DecodeDone(value []byte) (Segment, error) {
	var v doneJSON
	if err := decode(value, MaxSegment, &v); err != nil {
		return Segment{}, err
	}
	if v.Results > nonce.MaxResults {
		return Segment{}, refuse(nonce.TooManyResults, "segment claims %d results, at most %d", uint64(v.Results), nonce.MaxResults)
	}
	cells, err := parseRangeSet(v.Cells, maxSegmentRuns)
	if err != nil {
		return Segment{}, err
	}
	s := Segment{Cells: cells, Results: int(v.Results), HasShares: v.Shares != nil}
	if s.HasShares {
		if s.Shares, err = decodeShares(*v.Shares); err != nil {
			return Segment{}, err
		}
	}
	return s, nil
}

// EncodeFound encodes at most MaxResults results. It omits Result.Worker, because the worker is the key's owner.
func EncodeFound(results []nonce.Result) []byte {
	v := foundJSON{Results: make([]resultJSON, len(results))}
	for i, r := range results {
		v.Results[i] = writeResult(r)
	}
	return encode(v)
}

// DecodeFound decodes the results that worker claims, without verifying them. A duplicate nonce is malformed.
func DecodeFound(value []byte, worker nonce.ID) ([]nonce.Result, error) {
	var v foundJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return nil, err
	}
	results, err := readResults(v.Results, nonce.MaxResults)
	for i := range results {
		results[i].Worker = worker
	}
	return results, err
}

// EncodeEnd encodes e, which must have at most MaxEnd results.
func EncodeEnd(e End) []byte {
	v := endJSON{Done: decimal(e.Done), Results: make([]resultJSON, len(e.Found))}
	for i, r := range e.Found {
		v.Results[i] = writeResult(r)
		v.Results[i].Worker = hex.EncodeToString(r.Worker[:])
	}
	return encode(v)
}

// decodeEnd decodes a submitter's end record, without verifying it.
func decodeEnd(value []byte) (End, error) {
	var v endJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return End{}, err
	}
	found, err := readResults(v.Results, MaxEnd)
	if err != nil {
		return End{}, err
	}
	for i, r := range v.Results {
		if !format.HexInto(found[i].Worker[:], r.Worker) {
			return End{}, refuse(nonce.Malformed, "result %d: worker %.80q is not 64 lowercase hex digits", i, r.Worker)
		}
	}
	return End{Done: uint64(v.Done), Found: found}, nil
}

// readResults decodes up to most results. It does not set their Worker fields.
func readResults(all []resultJSON, most int) ([]nonce.Result, error) {
	if len(all) > most {
		return nil, refuse(nonce.TooManyResults, "%d results, at most %d", len(all), most)
	}
	results := make([]nonce.Result, len(all))
	seen := make(map[decimal]bool, len(all))
	for i, r := range all {
		result, err := r.read()
		if err != nil {
			return nil, refuse(nonce.Malformed, "result %d: %v", i, err)
		}
		if seen[r.Nonce] {
			return nil, refuse(nonce.Malformed, "nonce %d appears twice", uint64(r.Nonce))
		}
		seen[r.Nonce] = true
		results[i] = result
	}
	return results, nil
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic("nonce: " + err.Error()) // unreachable: strings and slices of strings always encode
	}
	return b
}

// decode unmarshals value into v, ignoring unknown fields. It rejects a value of more than limit bytes.
func decode(value []byte, limit int, v any) error {
	if len(value) > limit {
		return refuse(nonce.TooLarge, "value has %d bytes, at most %d", len(value), limit)
	}
	if err := checkNames(value); err != nil {
		return err
	}
	if err := json.Unmarshal(value, v); err != nil {
		return refuse(nonce.Malformed, "value does not have the expected JSON form: %v", err)
	}
	return nil
}
