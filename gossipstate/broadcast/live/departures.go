package live

// This file handles authors that have departed while this node did not watch. A node that was down from an author's last event until its
// retirement has no trace of that event, so the nodes that saw the author depart publish its last position.

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
)

const (
	// reportKey holds the last events of departed authors, encoded as a cursor.
	reportKey = broadcast.Prefix + "/departed"
	// maxReported bounds the authors in one report, at 12 KiB.
	maxReported = 256
	// reportJitter spreads the reports of all nodes, so that most see another's and write none. A guess.
	reportJitter = time.Second
	// recheckEvery is the pause after a failed report, and between checks of an author whose known events have not arrived. A guess.
	recheckEvery = 5 * time.Second
)

// readReport takes in the report among the values of owner. The caller holds b.mu.
func (b *Broadcaster) readReport(owner gossipstate.ID, values []replica.Value) {
	var report Cursor
	if i := slices.IndexFunc(values, func(v replica.Value) bool { return v.Key == reportKey }); i >= 0 {
		if report.UnmarshalBinary(values[i].Value) != nil || len(report.Positions()) > maxReported {
			report = Cursor{}
		}
	}
	if report.Equal(b.reports[owner]) {
		return
	}
	if b.reports[owner] = report; report.Equal(Cursor{}) {
		delete(b.reports, owner)
	}
	for _, id := range report.Positions() {
		b.logs.Recall(eventlog.Trace{ID: id})
	}
	wait.Signal(b.checkNow)
}

// watchDepartures confirms and reports departures until ctx ends. It needs no timer while there is nothing to do.
func (b *Broadcaster) watchDepartures(ctx context.Context) {
	for b.await(ctx, b.loaded) == nil {
		var retry <-chan time.Time
		if waiting, err := b.confirmDepartures(ctx), b.report(ctx); waiting || err != nil {
			retry = time.After(recheckEvery)
		}
		select {
		case <-b.checkNow:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// confirmDepartures gives up on the known events that the logs lack, if their author is no longer a member or may no longer send, or if
// the neighbours have not had them either for a while. It reports whether any events are still expected.
func (b *Broadcaster) confirmDepartures(ctx context.Context) (waiting bool) {
	arrived := func(t eventlog.Trace) bool { return b.logs.Last(t.Author).Compare(t.Position) >= 0 }
	b.mu.Lock()
	expected := slices.DeleteFunc(b.logs.Traces(), arrived)
	b.mu.Unlock()
	lacking := b.lacking
	b.lacking = map[eventlog.ID]time.Time{}
	if len(expected) == 0 {
		return false
	}
	members, err := b.replica.Members(ctx)
	if err != nil {
		return true
	}
	agree, of, err := b.replica.Neighbours(ctx)
	if err != nil {
		return true
	}
	now, present := time.Now(), map[peer.ID]bool{}
	for _, m := range members {
		present[m.ID] = b.maySend(m.ID)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range slices.DeleteFunc(expected, arrived) {
		b.lacking[t.ID] = cmp.Or(lacking[t.ID], now)
		overdue := now.Sub(b.lacking[t.ID]) >= eventlog.CauseTimeout && 2*agree > of
		if present[replica.PeerOf(t.Author)] && !overdue {
			waiting = true
			continue
		}
		t.Departed = now
		b.logs.Recall(t)
	}
	b.wakeSubscribers()
	return waiting
}

// report publishes the departures that no node has reported. That includes those whose reporter has departed too.
func (b *Broadcaster) report(ctx context.Context) error {
	if _, due := b.nextReport(); !due {
		return nil
	}
	select {
	case <-time.After(rand.N(reportJitter)):
	case <-ctx.Done():
		return ctx.Err()
	}
	report, due := b.nextReport()
	if !due {
		return nil
	}
	value, _ := report.MarshalBinary() // it never fails
	_, err := b.topic.Write(ctx, gossipstate.Mutation{Key: reportKey, Value: value})
	return err
}

func (b *Broadcaster) trustsMembers() bool { return b.cfg.Trusted && !b.replica.OpenedByMember() }

// nextReport returns what this node's report should hold, and whether that includes a departure that no member has
// reported.
func (b *Broadcaster) nextReport() (report Cursor, due bool) {
	if !b.trustsMembers() {
		return Cursor{}, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	var ids []eventlog.ID
	for i, t := range b.logs.Traces() {
		if i == maxReported || t.Departed.IsZero() {
			break
		}
		reported := false
		for _, r := range b.reports {
			reported = reported || r.Position(t.Author).Compare(t.Position) >= 0
		}
		if due = due || !reported; !reported || b.reports[b.self].Position(t.Author) == t.Position {
			ids = append(ids, t.ID)
		}
	}
	return report.Advance(ids...), due
}
