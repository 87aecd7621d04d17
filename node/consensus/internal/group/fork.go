// This file detects a voter that was reverted together with its memory. Raft assumes that an index and a term name one entry, but
// a reverted leader continues its term:
//
//  1. The leader is saved at index 7. It commits a grant at index 8, whose fencing token a client uses.
//  2. It is reverted, and proposes another grant at index 8 of the same term.
//  3. The followers have an entry with that index and term, and would acknowledge it. The token would be given out twice.
//
// Appends and their acknowledgements therefore carry a checksum of the entry at their index, in the unused field Context.
//
// A read makes no entry, so the reverted leader would answer it from index 7. The response to a heartbeat therefore names the
// follower's last entry, if that is of the present term. Raft uses its Context, so the checksum is in RejectHint.

package group

import (
	"bytes"
	"encoding/binary"
	"hash/fnv"
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// noChecksum stands for an entry that has been compacted.
var noChecksum = make([]byte, 8)

func checksumOf(e *raftpb.Entry) []byte {
	if e == nil {
		return noChecksum
	}
	h := fnv.New64a()
	h.Write(binary.BigEndian.AppendUint64(nil, e.GetTerm()))
	h.Write(e.GetData())
	return h.Sum(nil)
}

// entryAt returns an entry of the stored log, or nil.
func (v *voter) entryAt(index uint64) *raftpb.Entry {
	if last, _ := v.memory.LastIndex(); index > last {
		return nil
	}
	entries, err := v.memory.Entries(index, index+1, math.MaxUint64)
	if err != nil {
		return nil
	}
	return entries[0]
}

func acknowledges(m *raftpb.Message) bool { return m.GetType() == raftpb.MsgAppResp && !m.GetReject() }

// addChecksums completes the messages of a Ready, whose entries are not stored yet, and returns those to send. It drops the ones that
// were made in an earlier term: a new leader may have replaced their entries since, and they would get the checksums of those.
func (v *voter) addChecksums(messages []*raftpb.Message, unstored []*raftpb.Entry) []*raftpb.Message {
	messages = slices.DeleteFunc(messages, func(m *raftpb.Message) bool { return describesLog(m) && m.GetTerm() < v.hard.GetTerm() })
	for _, m := range messages {
		switch {
		case m.GetType() == raftpb.MsgHeartbeatResp:
			v.addLastEntry(m)
		case describesLog(m):
			m.Context = checksumOf(v.newestAt(m.GetIndex(), unstored))
		}
	}
	return messages
}

func describesLog(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeatResp || acknowledges(m)
}

// newestAt is like entryAt for the log that will be stored.
func (v *voter) newestAt(index uint64, unstored []*raftpb.Entry) *raftpb.Entry {
	if len(unstored) > 0 {
		if i := index - unstored[0].GetIndex(); i < uint64(len(unstored)) {
			return unstored[i]
		}
	}
	return v.entryAt(index)
}

// addLastEntry names the last stored entry in m, which answers a heartbeat, if the heartbeat's sender has made that entry.
func (v *voter) addLastEntry(m *raftpb.Message) {
	last, _ := v.memory.LastIndex()
	if e := v.entryAt(last); e != nil && e.GetTerm() == m.GetTerm() {
		m.Index, m.RejectHint = &last, new(binary.BigEndian.Uint64(checksumOf(e)))
	}
}

// checksumIn returns the checksum that m carries for the entry at its index. It may be empty.
func checksumIn(m *raftpb.Message) []byte {
	if m.GetType() == raftpb.MsgHeartbeatResp {
		return binary.BigEndian.AppendUint64(nil, m.GetRejectHint())
	}
	return m.Context
}

// differs reports whether the checksum in m shows that its sender has another entry than e, which may be nil.
func differs(m *raftpb.Message, e *raftpb.Entry) bool {
	checksum := checksumIn(m)
	hasChecksum := len(checksum) > 0 && !bytes.Equal(checksum, noChecksum)
	return e != nil && hasChecksum && !bytes.Equal(checksum, checksumOf(e))
}

// forkedBy returns this voter's first entry for which the append m has another of the same index and term, or nil.
func (v *voter) forkedBy(m *raftpb.Message) *raftpb.Entry {
	if own := v.entryAt(m.GetIndex()); own.GetTerm() == m.GetLogTerm() && differs(m, own) {
		return own
	}
	for _, e := range m.Entries {
		if own := v.entryAt(e.GetIndex()); own != nil && own.GetTerm() == e.GetTerm() && !bytes.Equal(own.GetData(), e.GetData()) {
			return own
		}
	}
	return nil
}

// checkFork reports whether m must be kept from Raft because the two logs have forked. It returns errLostWrites if this voter
// has the wrong branch.
func (v *voter) checkFork(m *raftpb.Message) (forked bool, err error) {
	term := v.hard.GetTerm()
	switch {
	case m.GetType() == raftpb.MsgApp && m.GetTerm() >= term:
		return v.checkAppend(m)
	case m.GetTerm() != term || !v.leads():
		return false, nil
	case acknowledges(m), m.GetType() == raftpb.MsgHeartbeatResp:
		return v.checkAcknowledgement(m)
	}
	return false, nil
}

func (v *voter) checkAppend(m *raftpb.Message) (forked bool, err error) {
	own := v.forkedBy(m)
	switch {
	case own == nil:
		return false, nil
	case own.GetTerm() < m.GetTerm() && own.GetIndex() <= m.GetCommit() && own.GetIndex() > v.hard.GetCommit():
		return true, errLostWrites // a majority has the leader's entry
	case len(m.Context) > 0: // a leader that sends no checksums would count the answer
		v.send(&raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), From: m.To, To: m.From, Term: m.Term, Index: own.Index, Context: checksumOf(own),
		})
	}
	return true, nil
}

func (v *voter) checkAcknowledgement(m *raftpb.Message) (forked bool, err error) {
	last, _ := v.memory.LastIndex()
	switch own := v.entryAt(m.GetIndex()); {
	case m.GetIndex() > last:
		return true, errLostWrites
	case !differs(m, own):
		return false, nil
	case own.GetTerm() == m.GetTerm(): // only this voter has made entries in that term
		return true, errLostWrites
	}
	return true, nil
}
