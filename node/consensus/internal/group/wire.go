// This file encodes the record, the frames of both protocols, and snapshots. See section 30 of gossipstate/PROTOCOL.md.

package group

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/libp2p/go-libp2p/core/protocol"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	// maxRaftFrame leaves room for a snapshot of 4 MiB.
	maxRaftFrame = 5 << 20
	// maxText is the size limit of an error's text, in bytes.
	maxText = 512
)

var errMalformed = errors.New("malformed message")

func raftProtocol(network string) protocol.ID {
	return protocol.ID("/p2pnode/" + network + "/raft/1.0.0")
}

// CallProtocol returns the protocol of requests to voters.
func CallProtocol(network string) protocol.ID {
	return protocol.ID("/p2pnode/" + network + "/consensus/1.0.0")
}

// appendFixed appends the big-endian encoding of v, which must have a fixed size.
func appendFixed(b []byte, v any) []byte {
	b, err := binary.Append(b, binary.BigEndian, v)
	if err != nil {
		panic(err)
	}
	return b
}

// cutFixed decodes v from the start of b, and returns the bytes after it. It refuses a boolean that is neither 0 nor 1.
func cutFixed(b []byte, v any) ([]byte, error) {
	n, err := binary.Decode(b, binary.BigEndian, v)
	if err != nil || !bytes.Equal(appendFixed(nil, v), b[:n]) {
		return nil, fmt.Errorf("%w: truncated, or a flag is out of range", errMalformed)
	}
	return b[n:], nil
}

func readFixed(r io.Reader, v any) error {
	b := make([]byte, binary.Size(v))
	if _, err := io.ReadFull(r, b); err != nil {
		return err
	}
	_, err := cutFixed(b, v)
	return err
}

// recordHead is the part of a record that has a fixed size.
type recordHead struct {
	Store       uint64
	Created     uint64 // when the store was made, in Unix seconds
	List        ID     // the hash of the configured voters
	Group       ID     // the group that the store is bound to; zero if it is still free
	Predecessor ID
	Term        uint64         // 0 unless the node runs Raft
	Leader      gossipstate.ID // zero if none is known
}

// recordTail follows the roster. It is missing from a record that release 0.2 has stored, or that was written with a full quota.
type recordTail struct {
	Commit      position // a recent entry that is committed
	Follows     bool     // the store is a founder, and has seen signs of an earlier group
	Outdated    bool     // the store has lost writes and does not vote
	Unpublished bool     // see Group.SetUnpublished
}

// record is what a node with a store publishes under Key. It has a roster once the group is known to have started.
type record struct {
	recordHead
	roster
	recordTail
	extended bool // it has a tail
}

func (r record) encode() []byte {
	b := r.appendTo(appendFixed(nil, r.recordHead))
	if r.extended {
		b = appendFixed(b, r.recordTail)
	}
	return b
}

// decodeRecord ignores bytes after the tail, which later versions may add.
func decodeRecord(b []byte) (r record, err error) {
	if b, err = cutFixed(b, &r.recordHead); err != nil {
		return record{}, err
	}
	if r.roster, b, err = cutRoster(b); err != nil {
		return record{}, err
	}
	var tail recordTail
	if _, err := cutFixed(b, &tail); err == nil {
		r.recordTail, r.extended = tail, true
	}
	if !validStore(r.Store) || r.Created >= 1<<40 || r.Index != 0 && (r.Group == ID{} || r.Group == r.Predecessor) {
		return record{}, fmt.Errorf("%w: store, time or group out of range", errMalformed)
	}
	return r, nil
}

// hello opens a Raft stream.
type hello struct {
	Group  ID
	Store  uint64
	Invite bool // the sender leads, and wants the receiver in the group
}

// welcome answers a hello. Store is 0 if the receiver does not take part in the group.
type welcome struct{ Store uint64 }

// frame is a message on a stream: a kind, a length of 4 bytes, and a body.
type frame struct {
	kind byte
	body []byte
}

// Kinds of frames that a client sends. The frame follows the ID of the group that the client knows.
const (
	kindLeader  = 1 + iota // a request of the service, for the leader
	kindAny                // a request of the service, for any voter
	kindAdd                // the body is the key of a peer to add
	kindRemove             // the body is the key of a voter to remove
	kindForward            // from a follower: the body is a forwardHead and the body of another peer's request
)

// Kinds of frames that a voter answers with.
const (
	kindAnswer    = iota
	kindWorking   // a keep-alive; another frame follows
	kindRedirect  // the body is the key of the leader, or empty
	kindNotVoting // the node does not run Raft in the client's group or its successor
	kindNotClient
	kindRefused // the body is a text
	kindFailed  // the body is a text
)

// kindRaft is the kind of all frames on a Raft stream.
const kindRaft = 1

func textFrame(kind byte, err error) frame {
	text := err.Error()
	return frame{kind, []byte(strings.ToValidUTF8(text[:min(len(text), maxText)], ""))}
}

func (f frame) text() string { return string(f.body[:min(len(f.body), maxText)]) }

func (f frame) encode() []byte {
	b := append(make([]byte, 0, 5+len(f.body)), f.kind)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(f.body))), f.body...)
}

func readFrame(r io.Reader, limit uint32) (frame, error) {
	var head [5]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > limit {
		return frame{}, fmt.Errorf("%w: %d bytes; the limit is %d", errMalformed, size, limit)
	}
	f := frame{head[0], make([]byte, size)}
	_, err := io.ReadFull(r, f.body)
	return f, err
}

func encodeRequest(known ID, f frame) []byte { return append(known[:], f.encode()...) }

func readRequest(r io.Reader, limit uint32) (known ID, f frame, err error) {
	if _, err = io.ReadFull(r, known[:]); err == nil {
		f, err = readFrame(r, limit)
	}
	return known, f, err
}

// readMessage reads a Raft message from the store from to the store to. It refuses the types that voters do not send to each other.
func readMessage(r io.Reader, from, to uint64) (*raftpb.Message, error) {
	f, err := readFrame(r, maxRaftFrame)
	if err != nil {
		return nil, err
	}
	m := &raftpb.Message{}
	if f.kind != kindRaft || proto.Unmarshal(f.body, m) != nil || m.GetFrom() != from || m.GetTo() != to || m.GetTerm() == 0 {
		return nil, fmt.Errorf("%w: not a Raft message between the stores of this stream", errMalformed)
	}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTimeoutNow,
		raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return m, nil
	case raftpb.MsgSnap:
		s, err := decodeSnapshot(m.GetSnapshot().GetData())
		if err != nil || m.GetSnapshot().GetMetadata() == nil {
			return nil, fmt.Errorf("%w: snapshot", errMalformed)
		}
		// The snapshot is the state before the oldest retained entry, so it can predate the receiver's seat. Raft refuses a snapshot
		// that does not list the receiver. As a learner it changes no quorum.
		cs := s.roster.confState()
		if _, listed := s.roster.find(to); !listed {
			cs.Learners = append(cs.Learners, to)
		}
		m.Snapshot.Metadata.ConfState = cs
		return m, nil
	}
	return nil, fmt.Errorf("%w: type %s", errMalformed, m.GetType())
}

// Kinds of normal log entries, in their first byte. An empty entry has no effect.
const (
	entryCommand  = 1 // a command of the service follows
	entryRecovery = 2 // the base of the successor group follows, in 8 bytes
)

// snapshot is the data of a Raft snapshot.
type snapshot struct {
	base   uint64 // added to a Raft index to give the index that the state machine sees
	roster roster
	state  []byte
}

func (s snapshot) encode() []byte {
	return append(s.roster.appendTo(binary.BigEndian.AppendUint64(nil, s.base)), s.state...)
}

func decodeSnapshot(b []byte) (s snapshot, err error) {
	if b, err = cutFixed(b, &s.base); err != nil {
		return snapshot{}, err
	}
	s.roster, s.state, err = cutRoster(b)
	return s, err
}

// at returns the Raft snapshot with this data.
func (s snapshot) at(index, term uint64) *raftpb.Snapshot {
	return &raftpb.Snapshot{Data: s.encode(), Metadata: &raftpb.SnapshotMetadata{Index: &index, Term: &term, ConfState: s.roster.confState()}}
}
