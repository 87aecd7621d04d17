// This file keeps replication over a slow link from delaying heartbeats, which share the stream, until the leader is deposed.

package group

import (
	"bufio"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Flow control of replication. A single entry may exceed the limits in bytes.
const (
	maxAppendBytes      = 32 << 10  // 130 ms at 2 Mbit/s
	maxInflightBytes    = 256 << 10 // one second at 2 Mbit/s; allows 6 MB/s at a round trip of 40 ms
	maxInflightMessages = 256       // guess
	maxProbeBytes       = 1 << 10   // enough for the first entry of a term, which then commits a round trip earlier
)

// trimProbes removes large entries from the appends that probe a follower's position, which Raft repeats at every heartbeat response.
// It sends the entries again, once, when the follower has accepted the position. That may be later among the same messages.
func (v *voter) trimProbes(messages []*raftpb.Message) {
	resumed := map[uint64]uint64{} // by store, the index after which the next append to it begins
	for _, m := range slices.Backward(messages) {
		if len(m.GetEntries()) == 0 {
			continue
		}
		next, followed := resumed[m.GetTo()]
		repeated := followed && next <= m.GetIndex()
		if entryBytes(m) > maxProbeBytes && (repeated || v.probing(m.GetTo())) {
			m.Entries = nil
		}
		resumed[m.GetTo()] = m.GetIndex()
	}
}

func entryBytes(m *raftpb.Message) (n int) {
	for _, e := range m.GetEntries() {
		n += len(e.GetData())
	}
	return n
}

func (v *voter) probing(store uint64) (is bool) {
	v.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == store {
			is = p.State == tracker.StateProbe
		}
	})
	return is
}

// messageReader reads the messages of a Raft stream. While a leader's large entry or snapshot is arriving, it stands in for the
// heartbeats that wait behind it. That is safe: each is a message that the leader could have sent earlier in its term, and confirms
// no read. A stream that stalls yields none.
type messageReader struct {
	from, to  uint64 // stores
	interval  time.Duration
	heartbeat func(*raftpb.Message)

	buffer *bufio.Reader
	term   uint64    // in which the sender led, by its last message; 0 if it did not
	due    time.Time // of the next heartbeat; zero between messages
}

func newMessageReader(stream io.Reader, from, to uint64, interval time.Duration, heartbeat func(*raftpb.Message)) *messageReader {
	r := &messageReader{from: from, to: to, interval: interval, heartbeat: heartbeat}
	r.buffer = bufio.NewReaderSize(progressReader{stream, r.progress}, 32<<10)
	return r
}

func (r *messageReader) next() (*raftpb.Message, error) {
	if _, err := r.buffer.Peek(1); err != nil {
		return nil, err
	}
	r.due = time.Now().Add(r.interval)
	m, err := readMessage(r.buffer, r.from, r.to)
	r.due, r.term = time.Time{}, 0
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		r.term = m.GetTerm()
	}
	return m, err
}

func (r *messageReader) progress() {
	if r.term == 0 || r.due.IsZero() || time.Now().Before(r.due) {
		return
	}
	r.due = time.Now().Add(r.interval)
	r.heartbeat(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(r.from), To: new(r.to), Term: new(r.term)})
}
