package feature

import (
	"log/slog"
	"sync/atomic"
	"time"
)

// A problem is noted at most once in noteEvery, and then reported for reportFor. Guesses.
const noteEvery, reportFor = time.Minute, 5 * time.Minute

// Recent is a problem that peers can cause at any rate. The zero value is ready, and safe for concurrent use.
type Recent struct {
	Log *slog.Logger // may be nil

	latest atomic.Pointer[notedProblem]
}

type notedProblem struct {
	Problem
	at time.Time
}

// Note logs p, and keeps it for Report.
func (r *Recent) Note(p Problem) {
	last := r.latest.Load()
	if last != nil && time.Since(last.at) < noteEvery {
		return
	}
	if r.latest.CompareAndSwap(last, &notedProblem{p, time.Now()}) && r.Log != nil {
		r.Log.Warn(p.Detail, "code", p.Code, "hint", p.Hint)
	}
}

// Report adds the problem, also as the named check, if it was noted lately.
func (r *Recent) Report(report *Report, check string) {
	if last := r.latest.Load(); last != nil && time.Since(last.at) < reportFor {
		report.AddProblems(last.Problem)
		report.Add(last.Check(check))
	}
}
