// This file connects the pure state machine to the voter group, and keeps the records that the Raft log retains.

package consensus

import (
	"slices"
	"sort"
	"sync"

	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// machine implements group.StateMachine.
type machine struct {
	onRecords *signal // nil in the instance that only makes snapshots, which keeps no records
	onChange  *signal // likewise

	sessionsChanged signal
	locksChanged    signal
	bucketChanged   [fsm.Buckets]signal // so that a grant wakes few of the waiters

	mu       sync.Mutex
	state    *fsm.State
	retained []retainedBatch     // contiguous, up to the last record
	changed  [fsm.Buckets]uint64 // the index of each bucket's last change
	term     uint64              // the newest in which this voter has led
	timers   fsm.Timers          // of that term
}

// retainedBatch shares its data with the Raft log, and is decoded when it is read.
type retainedBatch struct {
	fsm.Batch
	data []byte
}

func (m *machine) Apply(index uint64, command []byte) any {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.state.Apply(index, command)
	if r.Sessions {
		m.sessionsChanged.fire()
	}
	for _, name := range r.Locks {
		bucket := fsm.BucketOf(name)
		m.changed[bucket] = index
		m.bucketChanged[bucket].fire()
		m.locksChanged.fire()
	}
	if r.Batch.Last > r.Batch.After && m.onRecords != nil {
		m.retained = append(m.retained, retainedBatch{r.Batch, command})
		m.onRecords.fire()
	}
	if m.onChange != nil {
		m.onChange.fire()
	}
	return r.Reply
}

func (m *machine) Recover(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Recover(index)
	for bucket := range m.changed {
		m.changed[bucket] = index
		m.bucketChanged[bucket].fire()
	}
	m.locksChanged.fire()
	m.sessionsChanged.fire()
}

func (m *machine) Compact(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := sort.Search(len(m.retained), func(i int) bool { return m.retained[i].Index > index })
	clear(m.retained[:n])
	m.retained = m.retained[n:]
}

func (m *machine) Snapshot() []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Snapshot()
}

func (m *machine) Restore(snapshot []byte) (err error) {
	state := fsm.New()
	if len(snapshot) > 0 {
		if state, err = fsm.Restore(snapshot); err != nil {
			return err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.retained = state, nil
	return nil
}

// last returns the number of the last applied record.
func (m *machine) last() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Last()
}

// read returns the retained records that follow the number after, up to the batch with which they reach size bytes, and the number of
// the last applied record. The segment starts later than asked if older records have been dropped.
func (m *machine) read(after uint64, size int) (s fsm.Segment, last uint64, err error) {
	const maxBatches = 1024 // bounds the copy that is made under the lock
	m.mu.Lock()
	last = m.state.Last()
	first := sort.Search(len(m.retained), func(i int) bool { return m.retained[i].Last > after })
	batches := slices.Clone(m.retained[first:min(first+maxBatches, len(m.retained))])
	m.mu.Unlock()
	if len(batches) == 0 {
		return fsm.Segment{After: last}, last, nil
	}
	s.After = max(after, batches[0].After)
	for _, b := range batches {
		records, err := b.Records(b.data)
		if err != nil {
			return fsm.Segment{}, 0, err
		}
		records = records[s.Last()-b.After:]
		s.Records = append(s.Records, records...)
		if size -= sizeOf(records); size <= 0 {
			break
		}
	}
	return s, last, nil
}

func sizeOf(records []fsm.Record) (size int) {
	for i := range records {
		size += records[i].Size()
	}
	return size
}

// timersOf returns the session timers of a term, or nil if a later term has begun. The caller holds m.mu.
func (m *machine) timersOf(term uint64) *fsm.Timers {
	if term > m.term {
		m.term, m.timers = term, fsm.Timers{}
	}
	if term < m.term {
		return nil
	}
	return &m.timers
}

// localVoter returns the machine of this node's voter, or nil if this node is not a voter.
func (s *service) localVoter() *machine {
	m := s.voter.Load()
	if view, _ := s.group.View(); m == nil || !slices.Contains(view.Voters, s.group.Replica().Host().ID()) {
		return nil
	}
	return m
}
