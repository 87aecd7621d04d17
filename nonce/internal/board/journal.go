package board

// This file holds journals: the pages to which a worker of an exec job appends its runs. A journal has all failed runs, and the
// successful ones that the worker does not publish in "found" and "done".

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// Limits of journals. All are guesses.
const (
	MaxRoom = 16 << 20 // largest Job.Room

	// maxSealed is the size of Failure.Sealed: MaxStderr, with a nonce and an authenticator.
	maxSealed = nonce.MaxStderr + 24 + 16

	// MaxFailedOutput is the size of Failure.Stdout that a worker publishes. It leaves room in a page for the other texts.
	MaxFailedOutput = 40 << 10

	// fullPage is the size from which a worker starts a new page. Every commit repeats the last page, so it is small.
	fullPage        = 4 << 10
	maxJournalPages = 8192
)

// What a run takes of Job.Room besides its texts. These are three quarters of its encoding, like an output in base64.
const (
	runOverhead    = 24
	resultOverhead = 80 // with the worker, which an outcome record adds
)

// WorkerDied returns the Failure of a run whose worker died.
func WorkerDied() nonce.Failure {
	return nonce.Failure{Cause: "the worker died while the program was running", Died: true}
}

// clipFailure returns f within its limits.
func clipFailure(f nonce.Failure) nonce.Failure {
	f.Cause, f.ExitStatus = failureText(f.Cause), min(max(f.ExitStatus, 0), 1<<31-1)
	f.Stderr, f.Sealed = StderrTail(f.Stderr), f.Sealed[:min(len(f.Sealed), maxSealed)]
	return f
}

// isValidFailure reports whether a reader accepts f.
func isValidFailure(f nonce.Failure) bool {
	clipped := clipFailure(f)
	clipped.Cause = f.Cause // a reader accepts more characters than clipped keeps
	return f == clipped && isFailureText(f.Cause)
}

// StderrTail returns the valid UTF-8 in the last MaxStderr bytes of text.
func StderrTail(text string) string {
	return strings.ToValidUTF8(text[max(len(text)-nonce.MaxStderr, 0):], "")
}

// Run is one entry of a journal.
type Run struct {
	Cell    uint64
	Results []nonce.Result // of a cell of a range
	Output  string         // of an item of a list: at most MaxItemOutput bytes
	Failure nonce.Failure
	Took    time.Duration // 0 if it is unknown
}

// TimedResults returns a copy of r.Results in which each has the duration of r.
func (r Run) TimedResults() []nonce.Result {
	results := slices.Clone(r.Results)
	for i := range results {
		results[i].Took = r.Took
	}
	return results
}

func (r Run) failed() bool { return r.Failure.Cause != "" }

func (r Run) equal(other Run) bool {
	return r.Cell == other.Cell && r.Output == other.Output && r.Failure == other.Failure && slices.Equal(r.Results, other.Results)
}

// size returns what r takes of Job.Room.
func (r Run) size() int {
	n := runOverhead + len(r.Output) + len(r.Failure.Cause) + len(r.Failure.Stderr) + len(r.Failure.Sealed) + len(r.Failure.Stdout)
	for _, result := range r.Results {
		n += resultOverhead + len(result.Value)
	}
	return n
}

type journalJSON struct {
	Round decimal   `json:"round,omitempty"`
	Runs  []runJSON `json:"runs"`
}

type runJSON struct {
	Cell    decimal      `json:"cell"`
	Results []resultJSON `json:"results,omitempty"`
	Output  []byte       `json:"output,omitempty"`
	Error   string       `json:"error,omitempty"`
	Exit    decimal      `json:"exit,omitempty"`
	Stderr  string       `json:"stderr,omitempty"`
	Sealed  []byte       `json:"sealed,omitempty"`
	Cut     bool         `json:"cut,omitempty"`
	Died    bool         `json:"died,omitempty"`
	NoRoom  bool         `json:"no_room,omitempty"`
	Took    decimal      `json:"ms,omitempty"`
}

func writeRun(r Run) runJSON {
	f := r.Failure
	v := runJSON{
		Cell: decimal(r.Cell), Output: []byte(cmp.Or(r.Output, f.Stdout)), Cut: f.StdoutCut, Took: millisOf(r.Took),
		Error: f.Cause, Exit: decimal(f.ExitStatus), Stderr: f.Stderr, Sealed: []byte(f.Sealed), Died: f.Died, NoRoom: f.NoRoom,
	}
	for _, result := range r.Results {
		v.Results = append(v.Results, writeResult(result))
	}
	return v
}

func readRuns(all []runJSON) (runs []Run, err error) {
	for _, v := range all {
		f := nonce.Failure{Cause: v.Error, ExitStatus: int(v.Exit), Stderr: v.Stderr, Sealed: string(v.Sealed), Died: v.Died, NoRoom: v.NoRoom}
		if !isValidFailure(f) || len(v.Output) > nonce.MaxItemOutput || v.Cell >= nonce.MaxCells {
			return nil, refuse(nonce.Malformed, "the run of cell %d exceeds a limit, or its error is not printable", uint64(v.Cell))
		}
		r := Run{Cell: uint64(v.Cell), Output: string(v.Output), Failure: f, Took: durationOf(v.Took)}
		if r.failed() {
			r.Output, r.Failure.Stdout, r.Failure.StdoutCut = "", r.Output, v.Cut
		}
		if len(v.Results) > 0 {
			if r.Results, err = readResults(v.Results, MaxValue); err != nil {
				return nil, err
			}
		}
		runs = append(runs, r)
	}
	return runs, nil
}

func encodeJournal(round uint64, runs []Run) []byte {
	v := journalJSON{Round: decimal(round), Runs: make([]runJSON, len(runs))}
	for i, r := range runs {
		v.Runs[i] = writeRun(r)
	}
	return encode(v)
}

// DecodeJournal decodes one page of a journal, and the round to which it belongs. The Board checks whether the runs belong to the job.
func DecodeJournal(value []byte) (round uint64, runs []Run, err error) {
	var v journalJSON
	if err := decode(value, MaxValue, &v); err != nil {
		return 0, nil, err
	}
	runs, err = readRuns(v.Runs)
	return uint64(v.Round), runs, err
}

// journal is what a Board holds of one worker's journal.
type journal struct {
	pages  map[int]*journalPage
	unread map[int]bool // the pages with runs that the job's agreement lacks
	last   int          // the highest page number since the journal was empty
}

type journalPage struct {
	round uint64
	runs  []Run
	seen  []time.Time // when each run arrived, so that pauses need no common clock
	read  int         // runs that the job's agreement has
	bytes int
	sum   pageSum
	epoch uint64
}

// appendedPage is the page that Append has extended last. It is applied next, and decoding all its runs again would be a large part of
// the cost of a short item.
type appendedPage struct {
	sum   pageSum
	round uint64
	runs  []Run
}

// sayJournal applies page n of a journal. Unless the page has only grown, the job's agreement must be rebuilt.
func (b *Board) sayJournal(j *job, r *record, n int, value []byte, now time.Time) (err error) {
	page, sum := r.journal.pages[n], sha256.Sum256(value)
	if page != nil && page.sum == sum { // as in a new snapshot
		page.epoch = b.epoch
		return nil
	}
	var round uint64
	var runs []Run
	switch {
	case value == nil:
	case sum == b.appended.sum:
		round, runs = b.appended.round, b.appended.runs
	default:
		round, runs, err = DecodeJournal(value)
	}
	b.appended = appendedPage{}
	if page != nil && (page.round != round || len(runs) < len(page.runs) || !slices.EqualFunc(page.runs, runs[:len(page.runs)], Run.equal)) {
		delete(r.journal.pages, n)
		delete(r.journal.unread, n)
		page, j.changed = nil, true
	}
	if len(r.journal.pages) == 0 {
		r.journal = journal{pages: make(map[int]*journalPage), unread: make(map[int]bool)}
	}
	if len(runs) == 0 {
		return err
	}
	if page == nil {
		page = &journalPage{round: round}
		r.journal.pages[n], r.journal.last = page, max(r.journal.last, n)
	}
	page.bytes, page.sum, page.epoch = len(value), sum, b.epoch
	for _, run := range runs[len(page.runs):] {
		page.runs, page.seen = append(page.runs, run), append(page.seen, now)
		r.journal.unread[n], r.moved, j.appended = true, now, true
	}
	return nil
}

// Append returns the page with which worker adds run to its journal of the defined exec job id. The value is nil if the journal is
// full. A run that does not fit is replaced by a failure that says so; recorded is the run as the page has it.
func (b *Board) Append(id nonce.JobID, worker nonce.ID, run Run) (k Key, value []byte, recorded Run) {
	j := b.jobs[id]
	j.tally()
	r := cmp.Or(j.workers[worker], &record{})
	run = j.fit(r, run)
	k = Key{Job: id, Part: PartJournal, Segment: r.journal.last}
	if page := r.journal.pages[k.Segment]; page != nil {
		if page.round == j.round && page.bytes < fullPage {
			if value = encodeJournal(j.round, append(slices.Clip(page.runs), run)); len(value) <= MaxValue {
				if added, err := readRuns([]runJSON{writeRun(run)}); err == nil { // as other nodes read it
					b.appended = appendedPage{sha256.Sum256(value), j.round, slices.Concat(page.runs, added)}
				}
				return k, value, run
			}
		}
		k.Segment++
	}
	if k.Segment == maxJournalPages {
		return k, nil, run
	}
	return k, encodeJournal(j.round, []Run{run}), run
}

// fit returns run as the worker with record r may publish it.
func (j *job) fit(r *record, run Run) Run {
	room := j.def.Room
	switch {
	case room == 0 && !run.failed():
		run = Run{Cell: run.Cell, Failure: nonce.Failure{Cause: "a worker can publish at most 512 results and 64 KiB for this job: upgrade its submitter"}}
	case len(run.Results) > 0 && len(encodeJournal(j.round, []Run{run})) > MaxValue:
		run = Run{Cell: run.Cell, Failure: nonce.Failure{Cause: "a worker can publish at most 64 KiB of results for one cell: use smaller cells"}}
	}
	if room == 0 {
		room = MaxRoom
	}
	run.Failure = clipFailure(run.Failure).WithStdoutUpTo(MaxFailedOutput)
	switch taken := j.agreed.failureBytes; { // failures must leave room for results, and long outputs for other failures
	case taken > room/8:
		run.Failure = run.Failure.WithStdoutUpTo(0)
		run.Failure.Stderr, run.Failure.Sealed = "", ""
	case taken+run.size() > room/10:
		run.Failure = run.Failure.Brief()
	}
	free := room - max(j.agreed.resultBytes+j.agreed.failureBytes, r.journalBytes)
	if run.size() > free {
		run.Failure = run.Failure.WithStdoutUpTo(0)
	}
	if run.size() > free {
		return Run{Cell: run.Cell, Failure: nonce.Failure{Cause: "the job has no room for more results: make the program print less, or split the job", NoRoom: true}}
	}
	return run
}

// Round returns how often job id has been retried. Only the runs of its latest round count; an outcome record holds the earlier results.
func (b *Board) Round(id nonce.JobID) uint64 {
	if j := b.jobs[id]; j != nil {
		return j.round
	}
	return 0
}

// Obsolete returns the pages of owner's journal and input that job id no longer needs: all if the job is not defined, the whole journal
// if the submitter's record of the end replaces it, and otherwise the pages of earlier rounds.
func (b *Board) Obsolete(id nonce.JobID, owner nonce.ID) (keys []Key) {
	j := b.jobs[id]
	if j == nil || j.workers[owner] == nil {
		return nil
	}
	r := j.workers[owner]
	all := !j.defined || j.closed() || j.endIsRecorded()
	for _, n := range slices.Sorted(maps.Keys(r.journal.pages)) {
		if all || r.journal.pages[n].round < j.round {
			keys = append(keys, Key{Job: id, Part: PartJournal, Segment: n})
		}
	}
	if !j.defined {
		for _, n := range slices.Sorted(maps.Keys(r.input)) {
			keys = append(keys, Key{Job: id, Part: PartInput, Segment: n})
		}
	}
	return keys
}

// endIsRecorded reports whether the submitter's outcome record has the end of a defined job, with all its done cells.
func (j *job) endIsRecorded() bool {
	if j.outcome.owner != j.submitter || !j.outcome.ends() || j.over() != j.outcome.state {
		return false
	}
	return !isUnfinished(j.outcome.state) || !j.outgrowsOutcome()
}
