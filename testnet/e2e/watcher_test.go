package e2e

import (
	"context"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

const (
	stallChanges = 10 * loadRate    // changes that a stalled watcher does not read: ten seconds' worth
	stallLongest = 30 * time.Second // caps the stall on a slow machine, because the node ends the stream after a minute
	stallGrowth  = 16 << 10         // allowed growth in KiB, relative to a node without a stalled watcher
)

// An API watcher stalls for ten seconds at 5,000 changes per second. When it resumes, it gets one gap and the final
// value of every key. Its node counts the missed changes instead of buffering them.
func TestAStalledWatcherCostsItsNodeNoMemoryAndSeesEveryFinalValue(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	load := n.newLoad()
	n.reader("n2")
	stop := n.reader("n1")
	load.write(n.within(soon), 2*loadRate) // fill the nodes' histories and event buffers
	load.held(n.within(soon), n)
	stop()

	before := n.slowReaders("n1")
	w, last := n.stall("n1")
	memory := n.growth()
	changes := 0
	for began := time.Now(); changes < stallChanges && time.Since(began) < stallLongest; changes += loadRate {
		load.write(n.within(soon), loadRate)
	}
	load.held(n.within(soon), n)
	seen := 0
	e := w.one()
	for ; e.Kind == api.EventPut; e = w.one() {
		seen++
		require.EqualValues(t, last+uint64(seen), e.ID, "no change is left out before the gap")
	}
	require.Equal(t, api.EventGap, e.Kind)
	require.EqualValues(t, last+uint64(seen)+1, e.Gap.From)
	missed := int(e.Gap.To - e.Gap.From + 1)
	values := map[string]string{}
	for e = w.one(); e.Kind == api.EventPut; e = w.one() {
		values[e.Value.Key] = string(e.Value.Value)
	}
	require.Equal(t, api.EventSynced, e.Kind, "one gap, one snapshot")
	require.True(t, maps.Equal(load.final(), values), "%d keys", len(values))

	require.GreaterOrEqual(t, n.slowReaders("n1")-before, missed, "the reader before it may have been slow as well")
	require.Greater(t, missed, seen, "most of what its node numbered, which is less than was written: changes of a key come together")
	grown := memory()
	t.Logf("%d changes: %d seen, %d missed; grown by, in KiB: %v", changes, seen, missed, grown)
	require.LessOrEqual(t, grown["n1"]-max(0, grown["n3"]), stallGrowth)
}

// watcher is a watch that reads events only on request.
type watcher struct {
	t    testing.TB
	next func() (api.Event, error, bool)
	stop func()
}

func (w *watcher) one() api.Event {
	w.t.Helper()
	e, err, ok := w.next()
	require.NoError(w.t, err)
	require.True(w.t, ok, "the stream has ended")
	return e
}

// stall opens a watch of a node's whole state, and reads it until synced. last is the newest event ID at that point.
func (n testNet) stall(name string) (w *watcher, last uint64) {
	n.t.Helper()
	next, stop := iter.Pull2(n.client(name).WatchState(n.t.Context(), api.WatchOptions{Initial: true}))
	n.t.Cleanup(stop)
	w = &watcher{n.t, next, stop}
	for {
		if e := w.one(); e.Kind == api.EventSynced {
			return w, uint64(e.ID)
		}
	}
}

// reader keeps reading a watch of a node's whole state until stop is called or the test ends.
func (n testNet) reader(name string) (stop func()) {
	n.t.Helper()
	ctx, cancel := context.WithCancel(n.t.Context())
	c := n.client(name)
	changes, gaps := 0, 0
	done := make(chan struct{})
	go func() {
		defer close(done)
		for e, err := range c.WatchState(ctx, api.WatchOptions{}) {
			if err != nil {
				return
			}
			switch e.Kind {
			case api.EventPut:
				changes++
			case api.EventGap:
				gaps++
			}
		}
	}()
	stop = func() {
		cancel()
		<-done
	}
	n.t.Cleanup(func() {
		stop()
		n.t.Logf("a reader of %s saw %d changes and %d gaps", name, changes, gaps)
	})
	return stop
}

// slowReaders returns the node's count of changes that slow state watchers have missed.
func (n testNet) slowReaders(name string) (missed int) {
	n.t.Helper()
	status, err := n.client(name).Status(n.within(soon))
	require.NoError(n.t, err)
	for _, c := range status.Counters {
		if c.Name == "p2pnode_events_dropped_total" && maps.Equal(c.Labels, map[string]string{"stream": "state", "reason": "slow_reader"}) {
			missed += int(c.Value)
		}
	}
	return missed
}

// growth starts tracking the resident memory of all nodes. peak returns each node's largest growth since then, in KiB.
func (n testNet) growth() (peak func() map[string]int) {
	n.t.Helper()
	pids, before := map[string]int{}, map[string]int{}
	for _, name := range n.names() {
		p, err := n.l.Process(name)
		require.NoError(n.t, err)
		pids[name], before[name] = p.PID, residentKiB(n.t, p.PID)
		// 5 resets VmHWM, the largest resident size so far: see proc_pid_clear_refs(5).
		require.NoError(n.t, os.WriteFile(filepath.Join("/proc", strconv.Itoa(p.PID), "clear_refs"), []byte("5"), 0))
	}
	return func() map[string]int {
		n.t.Helper()
		grown := map[string]int{}
		for name, pid := range pids {
			grown[name] = statusKiB(n.t, pid, "VmHWM:") - before[name]
		}
		return grown
	}
}
