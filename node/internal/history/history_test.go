package history

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const self = peer.ID("self")

// second returns a time in the past.
func second(n int) time.Time { return time.Unix(1_700_000_000+int64(n), 0) }

// openRecorder returns a recorder that began at second 0.
func openRecorder(t testing.TB, limit int) *recorder {
	r := &recorder{
		queue: newQueue(limit), names: &names{}, log: slog.New(slog.DiscardHandler), opened: make(chan struct{}),
		turn: make(chan struct{}, 1), journal: journal{dir: filepath.Join(t.TempDir(), "main"), limit: int64(limit)},
	}
	r.names.cached.Store(&nameList{byID: map[peer.ID]string{self: "n1"}, read: time.Now().Add(time.Hour)})
	r.queue.sumAt(0)
	r.write(&frame{time: second(0).UnixMilli(), gap: Gap{To: second(0), Reason: Unrecorded}})
	close(r.opened)
	return r
}

// creation returns the event of a new key that was written at second n.
func creation(n, size int) *replica.Event {
	v := replica.Value{Key: fmt.Sprint("k", n), Owner: self, Clock: 1, Value: make([]byte, size), Written: second(n)}
	return &replica.Event{Kind: replica.Put, Cause: replica.CauseWrite, New: v}
}

// create records one key at each second from first to last.
func (r *recorder) create(t *testing.T, first, last int) {
	for n := first; n <= last; n++ {
		r.queue.addChange(second(n), creation(n, 1000))
		_, err := r.flush(t.Context())
		require.NoError(t, err)
	}
}

func (r *recorder) revert(t *testing.T, to time.Time) (Revert, error) {
	p := newPlanner(self, to)
	require.NoError(t, r.scan(t.Context(), "", Position{}, p.take))
	return p.plan(time.Now())
}

// requireCompleteFrom checks that a revert to second n deletes the keys from there to last, and that one to the second before fails.
func (r *recorder) requireCompleteFrom(t *testing.T, n, last int, why Reason) {
	t.Helper()
	plan, err := r.revert(t, second(n))
	require.NoError(t, err)
	require.Len(t, plan.Txn.Delete, last-n+1)
	_, err = r.revert(t, second(n-1))
	require.ErrorContains(t, err, why.Explain())
}

func (r *recorder) entries(t *testing.T, after Position) (all []Entry) {
	require.NoError(t, r.scan(t.Context(), "", after, func(e Entry) bool { all = append(all, e); return true }))
	return all
}

func TestJournalStaysWithinItsLimitAndCanBeReadFromAnyPosition(t *testing.T) {
	const limit = 64 << 10
	r := openRecorder(t, limit)
	r.create(t, 1, 200)
	segments, err := listSegments(r.journal.dir)
	require.NoError(t, err)
	var size int64
	for _, s := range segments {
		size += s.size
	}
	require.LessOrEqual(t, size, int64(limit))
	require.Greater(t, size, int64(limit*3/4))

	all := r.entries(t, Position{})
	r.requireCompleteFrom(t, 200-len(all)+2, 200, Trimmed)
	require.Equal(t, Version{creation(200, 1000).New, "n1"}, all[len(all)-1].Change.New)
	for i := range all[:len(all)-1] {
		require.Equal(t, all[i+1:], r.entries(t, all[i].Position))
	}
}

func TestAnyDamagedByteBecomesAGap(t *testing.T) {
	r := openRecorder(t, 1<<20)
	r.queue.addChange(second(1), creation(1, 3))
	require.Len(t, r.entries(t, Position{}), 2)
	path := r.journal.segments[0].path(r.journal.dir)
	intact, err := os.ReadFile(path)
	require.NoError(t, err)
	for i := range intact {
		flipped := []byte(string(intact))
		flipped[i] ^= 0x10
		for _, damaged := range [][]byte{flipped, intact[:i]} {
			require.NoError(t, os.WriteFile(path, damaged, 0o600))
			_, err := r.revert(t, second(1))
			require.ErrorContains(t, err, Lost.Explain(), "byte %d", i)
		}
	}
}

func TestRecordingGoesOnAfterItsFilesAreLost(t *testing.T) {
	t.Run("a segment in the middle", func(t *testing.T) {
		r := openRecorder(t, 64<<10)
		r.create(t, 1, 20)
		require.NoError(t, os.Remove(r.journal.segments[1].path(r.journal.dir)))
		r.requireCompleteFrom(t, int(r.journal.segments[2].first)-1, 20, Lost)
	})
	t.Run("a directory that cannot be written", func(t *testing.T) {
		r := openRecorder(t, 1<<20)
		r.create(t, 1, 2)
		require.NoError(t, os.Rename(r.journal.dir, r.journal.dir+".away"))
		require.NoError(t, os.WriteFile(r.journal.dir, nil, 0o600))
		r.create(t, 3, 4)
		require.NoError(t, os.Remove(r.journal.dir))
		require.NoError(t, os.Rename(r.journal.dir+".away", r.journal.dir))
		r.create(t, 5, 6)
		r.requireCompleteFrom(t, 5, 6, Lost)
	})
}

func TestBatchThatExceedsTheLimitIsNotRevertedInPart(t *testing.T) {
	r := openRecorder(t, 128<<10)
	for n := range 200 {
		r.queue.addChange(second(1), creation(n, 1000))
	}
	require.LessOrEqual(t, r.queue.bytes, 128<<10)
	_, err := r.revert(t, second(1))
	require.ErrorContains(t, err, "does not show the state")
}

func TestTimeThatOccurredTwiceIsRefused(t *testing.T) {
	r := openRecorder(t, 1<<20)
	r.create(t, 10, 12)
	r.create(t, 5, 6)
	_, err := r.revert(t, second(11))
	require.ErrorContains(t, err, ClockStep.Explain())
	plan, err := r.revert(t, second(4))
	require.NoError(t, err)
	require.Len(t, plan.Txn.Delete, 5)
}

func TestChangeThatASyncBringsLateHidesTheTimeBetween(t *testing.T) {
	for name, c := range map[string]struct {
		written, to int // it arrives at second 100
		gap         Gap
		refusal     string
	}{
		"a large batch, which is pulled":  {written: 90, to: 100},
		"written after the time":          {written: 60, to: 50},
		"written before the time":         {written: 40, to: 50, refusal: "reached this node only at"},
		"written during a short downtime": {written: 98, to: 100, gap: Gap{second(97), second(99), Stopped}, refusal: "only at"},
		"the time is within a partition":  {written: 60, to: 50, gap: Gap{second(30), second(99), CutOff}, refusal: CutOff.Explain()},
	} {
		t.Run(name, func(t *testing.T) {
			r := openRecorder(t, 1<<20)
			r.queue.addGap(second(99), c.gap)
			e := creation(c.written, 1)
			e.Cause = replica.CauseSync
			r.queue.addChange(second(100), e)
			if _, err := r.revert(t, second(c.to)); c.refusal == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.refusal)
			}
		})
	}
}

// BenchmarkObserve measures the work that a change adds to the replica's event loop.
func BenchmarkObserve(b *testing.B) {
	r, e := openRecorder(b, 1<<20), creation(1, 100)
	e.Old = e.New
	for b.Loop() {
		r.queue.addChange(second(1), e)
	}
}
