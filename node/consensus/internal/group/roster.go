// This file holds the membership of a group.

package group

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxSeats allows every voter a learner that is about to replace it.
const maxSeats = 2 * MaxVoters

// seat is one Raft node: a store of a peer.
type seat struct {
	Owner   gossipstate.ID
	Store   uint64 // the Raft id
	Learner bool
}

func (s seat) peer() peer.ID { return replica.PeerOf(s.Owner) }

// ownerOf returns the key of a peer that is known to have one, and the zero key for "".
func ownerOf(p peer.ID) gossipstate.ID {
	owner, _ := replica.OwnerOf(p)
	return owner
}

func validStore(id uint64) bool { return id != raft.None && !raft.IsLocalMsgTarget(id) }

// roster is the membership as of one Raft index. It is immutable. The zero roster means that none is known.
type roster struct {
	Index uint64
	Seats []seat // sorted by owner and then store
}

func compareSeats(a, b seat) int {
	return cmp.Or(bytes.Compare(a.Owner[:], b.Owner[:]), cmp.Compare(a.Store, b.Store))
}

func (r roster) find(store uint64) (seat, bool) {
	if i := slices.IndexFunc(r.Seats, func(s seat) bool { return s.Store == store }); i >= 0 {
		return r.Seats[i], true
	}
	return seat{}, false
}

// seatOf returns the seat that p has as a learner, or as a voter.
func (r roster) seatOf(p peer.ID, learner bool) (seat, bool) {
	owner := ownerOf(p)
	if i := slices.IndexFunc(r.Seats, func(s seat) bool { return s.Owner == owner && s.Learner == learner }); i >= 0 {
		return r.Seats[i], true
	}
	return seat{}, false
}

func (r roster) votes(p peer.ID) bool {
	_, ok := r.seatOf(p, false)
	return ok
}

// has reports whether p has a seat of either kind.
func (r roster) has(p peer.ID) bool {
	_, learns := r.seatOf(p, true)
	return learns || r.votes(p)
}

// peers returns the peers that have a seat, sorted.
func (r roster) peers() []peer.ID {
	peers := make([]peer.ID, len(r.Seats))
	for i, s := range r.Seats {
		peers[i] = s.peer()
	}
	return slices.Compact(peers)
}

func (r roster) confState() *raftpb.ConfState {
	cs := &raftpb.ConfState{AutoLeave: new(false)}
	for _, s := range r.Seats {
		if s.Learner {
			cs.Learners = append(cs.Learners, s.Store)
		} else {
			cs.Voters = append(cs.Voters, s.Store)
		}
	}
	return cs
}

// confChange returns the change of one seat. The group never uses joint consensus.
func confChange(kind raftpb.ConfChangeType, s seat) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: new(s.Store), Context: s.Owner[:]}
}

// after returns the roster after the change at index.
func (r roster) after(index uint64, cc *raftpb.ConfChange) roster {
	seats := slices.DeleteFunc(slices.Clone(r.Seats), func(s seat) bool { return s.Store == cc.GetNodeId() })
	if cc.GetType() != raftpb.ConfChangeRemoveNode {
		s := seat{Store: cc.GetNodeId(), Learner: cc.GetType() == raftpb.ConfChangeAddLearnerNode}
		copy(s.Owner[:], cc.GetContext())
		seats = append(seats, s)
		slices.SortFunc(seats, compareSeats)
	}
	return roster{index, seats}
}

func (r roster) appendTo(b []byte) []byte {
	b = append(binary.BigEndian.AppendUint64(b, r.Index), byte(len(r.Seats)))
	return appendFixed(b, r.Seats)
}

// cutRoster decodes the roster at the start of b, and returns the bytes after it.
func cutRoster(b []byte) (r roster, rest []byte, err error) {
	var head struct {
		Index uint64
		Seats uint8
	}
	if b, err = cutFixed(b, &head); err != nil {
		return roster{}, nil, err
	}
	if head.Seats > maxSeats || (head.Seats == 0) != (head.Index == 0) {
		return roster{}, nil, fmt.Errorf("%w: %d seats at index %d", errMalformed, head.Seats, head.Index)
	}
	r.Index = head.Index
	for i := range int(head.Seats) {
		var s seat
		if b, err = cutFixed(b, &s); err != nil {
			return roster{}, nil, err
		}
		if _, twice := r.find(s.Store); twice || !validStore(s.Store) || i > 0 && compareSeats(r.Seats[i-1], s) > 0 {
			return roster{}, nil, fmt.Errorf("%w: seat %d", errMalformed, i)
		}
		r.Seats = append(r.Seats, s)
	}
	return r, b, nil
}
