// This file starts an election early when the failure detector suspects the leader. It changes only when voters campaign, so it cannot
// affect safety.

package group

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// silentTicks is how long a suspected leader whose stream is open must have been silent: it has then missed a heartbeat and is late
// with the next (guess). An accusation alone, which any member can make, deposes no leader.
const silentTicks = 2

// failover is a follower's evidence about its leader, and its plan for the next election.
type failover struct {
	heard   map[peer.ID]time.Time // when each peer last sent a message; absent once its stream has closed
	silence *time.Timer           // fires when the leader has been silent for silentTicks
	preVote *raftpb.Message       // the latest request, which Raft ignores while it still trusts the leader

	timer <-chan time.Time // fires when it is this voter's turn to campaign; nil outside a failover
	term  uint64           // in which the failover began
	cycle time.Duration    // between this voter's turns
	until time.Time
}

func newFailover() failover {
	f := failover{heard: map[peer.ID]time.Time{}, silence: time.NewTimer(time.Hour)}
	f.silence.Stop()
	return f
}

func (f *failover) observe(in inbound, tick time.Duration) {
	if in.message == nil {
		delete(f.heard, in.from)
		return
	}
	f.heard[in.from] = time.Now()
	switch in.message.GetType() {
	case raftpb.MsgPreVote:
		f.preVote = in.message
	case raftpb.MsgHeartbeat:
		f.preVote = nil
		f.silence.Reset(silentTicks * tick)
	}
}

// probeLeader asks the failure detector to check a silent leader now. A QUIC connection stays open when its peer is killed, and the
// detector's own beats are seven times as far apart as Raft's heartbeats.
func (v *voter) probeLeader(ctx context.Context) {
	if leader := v.peerOf(v.raft.BasicStatus().Lead); leader != "" && leader != v.self {
		v.workers.Go(func() { _ = v.replica.Probe(ctx, leader) }) // fails only when the node stops
	}
}

// watchLeader begins a failover if the leader is suspected, and its stream is closed or silent.
func (v *voter) watchLeader() {
	status := v.raft.BasicStatus()
	if status.RaftState != raft.StateFollower || status.Lead == raft.None {
		return
	}
	leader := v.peerOf(status.Lead)
	if time.Since(v.failover.heard[leader]) < silentTicks*v.tick() || !v.member(leader).suspected() {
		return
	}
	_ = v.raft.ForgetLeader() // never fails on a follower
	v.counters.failovers.Add(1)
	v.takeTurns(0)
	if m := v.failover.preVote; m != nil { // from a voter that noticed the failure first
		v.failover.preVote = nil
		_ = v.raft.Step(m)
		v.takeTurnOf(m)
	}
}

// campaignEarly spares a new group, and a group of one, the wait for the first election timeout.
func (v *voter) campaignEarly() {
	if seats := v.live.roster.Seats; len(seats) == 1 {
		v.takeTurns(0)
	} else if v.hard.GetTerm() == 1 {
		v.takeTurns(v.tick())
	}
}

// takeTurns lets the voters that are not suspected campaign in the order of their ids, one and a half ticks apart, for one election
// timeout. Taking turns avoids split votes.
func (v *voter) takeTurns(delay time.Duration) {
	gap, f := v.tick()*3/2, &v.failover
	f.timer, f.term, f.cycle, f.until = nil, v.raft.BasicStatus().GetTerm(), 0, time.Now().Add(v.cfg.ElectionTimeout)
	for _, s := range v.live.roster.Seats {
		if s.Store == v.id.Store && !s.Learner {
			f.timer = time.After(delay + f.cycle)
		}
		if s.Store == v.id.Store || !s.Learner && !v.member(s.peer()).suspected() {
			f.cycle += gap
		}
	}
}

// campaignInTurn campaigns unless the failover is over: a leader is known, an election has begun, or Raft's own timer takes over.
func (v *voter) campaignInTurn() {
	f, status := &v.failover, v.raft.BasicStatus()
	if f.timer = nil; status.Lead == raft.None && status.GetTerm() == f.term && time.Now().Before(f.until) {
		_ = v.raft.Campaign() // never fails
		f.timer = time.After(f.cycle)
	}
}

// takeTurnOf takes the turn of a candidate whose log is shorter than this voter's, since that candidate may be unable to win.
func (v *voter) takeTurnOf(m *raftpb.Message) {
	if v.failover.timer == nil || m.GetType() != raftpb.MsgPreVote {
		return
	}
	if last, _ := v.memory.LastIndex(); m.GetIndex() < last {
		v.campaignInTurn()
	}
}
