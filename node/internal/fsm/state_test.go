package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var testTime = time.UnixMilli(1_800_000_000_000)

func peerOf(b byte) gossipstate.ID { return gossipstate.ID(bytes.Repeat([]byte{b}, 32)) }

// machine applies requests at consecutive indexes.
type machine struct{ *State }

func (m machine) from(peer gossipstate.ID, r Request) Result {
	return m.Apply(m.Index()+1, Entry(peer, testTime, r.Encode()))
}

func (m machine) do(peer byte, r Request) Reply { return m.from(peerOf(peer), r).Reply }

func (m machine) open(peer byte) uint64 {
	return m.do(peer, Request{Op: Open, Nonce: m.Index(), TTL: MinTTL}).Session
}

func (m machine) acquire(peer byte, session uint64, name string) Reply {
	return m.do(peer, Request{Op: Acquire, Session: session, Name: name})
}

func (m machine) send(peer byte, counter uint64, messages ...Message) Reply {
	return m.do(peer, Request{Op: Append, Batch: BatchID{1, counter}, Messages: messages})
}

func TestWaitersGetTheLockInOrder(t *testing.T) {
	m := machine{New()}
	a, b, c := m.open(1), m.open(2), m.open(3)
	first := m.acquire(1, a, "x")
	require.Equal(t, []Holder{{Name: "x", Peer: peerOf(1), Token: first.Index, Since: testTime, TTL: MinTTL}}, first.Holders)
	require.Equal(t, Held, m.do(2, Request{Op: Acquire, Session: b, Name: "x", Try: true}).Status)
	require.Equal(t, Queued, m.acquire(3, c, "x").Status)
	require.Equal(t, Queued, m.acquire(2, b, "x").Status)
	require.Equal(t, Queued, m.acquire(3, c, "x").Status, "a retry keeps its place")
	require.Equal(t, NoSession, m.acquire(2, a, "y").Status, "another peer's session")

	m.do(2, Request{Op: Close, Session: a})
	require.True(t, m.Holds("x", first.Index), "another peer cannot close the session")
	second := m.do(1, Request{Op: Close, Session: a}).Index
	require.Equal(t, second, m.HeldBy(c)[0].Token)
	third := m.do(0, Request{Op: Expire, Session: c}).Index
	require.Equal(t, third, m.HeldBy(b)[0].Token)
}

func TestRetriedOpenReturnsTheSameSession(t *testing.T) {
	m, open := machine{New()}, Request{Op: Open, Nonce: 7, TTL: MinTTL}
	session := m.do(1, open).Session
	require.Equal(t, session, m.do(1, open).Session)
	require.NotEqual(t, session, m.do(2, open).Session)
	m.do(1, Request{Op: Close, Session: session})
	require.NotEqual(t, session, m.do(1, open).Session, "an ended session never returns")
}

func TestDelayedReleaseDoesNotFreeALaterGrant(t *testing.T) {
	m := machine{New()}
	session := m.open(1)
	release := Request{Op: Release, Session: session, Name: "x", Token: m.acquire(1, session, "x").Index}
	m.do(1, release)
	require.Empty(t, m.Holders("x"))
	token := m.acquire(1, session, "x").Index
	m.do(1, release)
	require.True(t, m.Holds("x", token))
}

func TestBreakKeepsTheLockUntilTheSessionEnds(t *testing.T) {
	m := machine{New()}
	a, b := m.open(1), m.open(2)
	token := m.acquire(1, a, "x").Index
	m.acquire(2, b, "y")
	m.acquire(1, a, "y")
	require.Equal(t, NotHolder, m.do(3, Request{Op: Break, Name: "x", Token: token + 1}).Status)
	require.Equal(t, OK, m.do(3, Request{Op: Break, Name: "x", Token: token}).Status)
	require.True(t, m.Holders("x")[0].Broken)
	require.Zero(t, m.Holders("y")[0].Waiters)
	require.Zero(t, m.TTL(peerOf(1), a))
}

func TestBatchesAreAppliedOnce(t *testing.T) {
	m := machine{New()}
	session := m.open(1)
	token := m.acquire(1, session, "x").Index
	batch := []Message{
		{Name: "a", ID: "1", Lock: "x", Token: token}, {Name: "a", ID: "1"}, {Name: "b", ID: "1"}, {Name: "a", Lock: "x", Token: token + 1}, {Name: "a"},
	}
	want := []Outcome{{OK, 1}, {Duplicate, 1}, {OK, 2}, {NotHolder, 0}, {OK, 3}}
	require.Equal(t, want, m.send(1, 1, batch...).Outcomes)
	m.do(1, Request{Op: Close, Session: session})
	require.Equal(t, want, m.send(1, 1, batch...).Outcomes, "a repeat gets the same answer")
	require.Equal(t, []Outcome{{Duplicate, 1}}, m.send(2, 1, batch[0]).Outcomes, "the ID counts before the fence, and on any node")
	m.send(1, 2, Message{Name: "a"})
	require.Equal(t, Superseded, m.send(1, 1, batch...).Status)
	require.EqualValues(t, 4, m.Last())
}

func TestRepeatedBatchIDWithOtherMessagesIsNoRetry(t *testing.T) {
	m := machine{New()}
	m.send(1, 1, Message{Name: "a", Payload: []byte("lost")})
	reply := m.send(1, 1, Message{Name: "a", Payload: []byte("new")})
	require.Equal(t, Superseded, reply.Status)
	require.Empty(t, reply.Outcomes)
	require.EqualValues(t, 1, m.Last())
}

// The state at all its limits refuses more, forgets the oldest IDs and writers, and still fits into a snapshot and a key.
func TestStateAtItsLimits(t *testing.T) {
	m := machine{New()}
	m.index = 1 << 52
	peer := func(i int) (id gossipstate.ID) {
		binary.BigEndian.PutUint32(id[:], uint32(i))
		return id
	}
	var sessions []uint64
	for i := range MaxSessions {
		sessions = append(sessions, m.from(peer(i/MaxPeerSessions), Request{Op: Open, Nonce: math.MaxUint64 - uint64(i), TTL: MaxTTL}).Reply.Session)
		if i == MaxPeerSessions {
			require.Equal(t, TooManySessions, m.from(peer(0), Request{Op: Open, TTL: MaxTTL}).Reply.Status)
		}
	}
	require.Equal(t, TooManySessions, m.from(peer(99), Request{Op: Open, TTL: MaxTTL}).Reply.Status)
	claim := func(session, lock int) Status {
		r := Request{Op: Acquire, Session: sessions[session], Name: fmt.Sprintf("%064d", lock), Value: make([]byte, MaxValue)}
		return m.from(peer(session/MaxPeerSessions), r).Reply.Status
	}
	for i := range MaxClaims {
		require.Contains(t, []Status{OK, Queued}, claim(i/MaxLocks, i%MaxLocks))
		if i == MaxLocks {
			require.Equal(t, TooManyLocks, claim(0, MaxLocks))
		}
	}
	require.Equal(t, TooManyLocks, claim(99, 0))
	for i := range MaxWriters + 1 {
		r := Request{Op: Append, Batch: BatchID{math.MaxUint64, math.MaxUint64}}
		for j := range MaxIDs / MaxWriters {
			r.Messages = append(r.Messages, Message{Name: "a", ID: fmt.Sprint(i, j)})
		}
		m.from(peer(i), r)
	}
	require.Len(t, m.log.writers, MaxWriters)
	require.NotContains(t, m.log.writers, peer(0))
	require.Equal(t, []Outcome{{Duplicate, 5}, {OK, m.Last() + 1}}, m.send(1, 1, Message{Name: "a", ID: "1 0"}, Message{Name: "a", ID: "0 3"}).Outcomes)

	require.Less(t, len(m.Snapshot()), 2<<20)
	require.LessOrEqual(t, len((&Bucket{Index: m.Index(), Holders: m.Holders("")}).Encode()), wire.MaxValue)
}

// Any sequence of requests gives rising tokens and contiguous numbers, and a state restored from a snapshot behaves the same.
func TestRandomRequests(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m, twin := machine{New()}, machine{New()}
		tokens, sessions, last := map[string]uint64{}, []uint64{0}, uint64(0)
		names := rapid.SampledFrom([]string{"a", "b"})
		for range 60 {
			peer, name := peerOf(rapid.ByteRange(1, 2).Draw(t, "peer")), names.Draw(t, "name")
			r := Request{
				Op: rapid.SampledFrom([]Op{Open, Close, Acquire, Acquire, Acquire, Release, Break, Append, Expire}).Draw(t, "op"), TTL: MinTTL,
				Nonce: m.Index(), Session: rapid.SampledFrom(sessions).Draw(t, "session"), Name: name, Token: tokens[name],
				Batch:    BatchID{1, m.Index() / 4},
				Messages: []Message{{Name: name, ID: strconv.Itoa(rapid.IntRange(0, 3).Draw(t, "id"))}, {Name: name, Lock: name, Token: tokens[name]}},
			}
			result := m.from(peer, r)
			if restored := twin.from(peer, r); r.Op == Append && result.Reply.Last > 0 {
				require.Equal(t, Superseded, restored.Reply.Status, "a snapshot cannot prove a retry")
			} else {
				require.Equal(t, result, restored)
			}
			require.Equal(t, m.Snapshot(), twin.Snapshot())
			if r.Op == Open {
				sessions = append(sessions, result.Reply.Session)
			}
			for _, h := range m.Holders("") {
				if h.Token != tokens[h.Name] {
					require.Equal(t, m.Index(), h.Token)
					require.Contains(t, result.Locks, h.Name)
				}
				tokens[h.Name] = h.Token
			}
			if b := result.Batch; b.Last > b.After {
				records, err := b.Records(Entry(peer, testTime, r.Encode()))
				require.NoError(t, err)
				require.Equal(t, last, b.After)
				last += uint64(len(records))
			}
			require.Equal(t, last, m.Last())
			var err error
			twin.State, err = Restore(m.Snapshot())
			require.NoError(t, err)
		}
	})
}

func TestWindowHoldsTheNewestRecordsWithinItsLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var w Window
		keys, last := map[string][]byte{}, uint64(0)
		largest := rapid.SampledFrom([]int{10, 1000, MaxPayload}).Draw(t, "largest")
		for range 200 {
			payload := make([]byte, largest-rapid.IntRange(0, largest).Draw(t, "less"))
			written := map[string]bool{}
			for _, m := range w.Append(Segment{last, []Record{{Name: "a", Payload: payload}}}, last+1, testTime) {
				if written[m.Key] {
					t.Fatalf("%s is written twice in one commit", m.Key)
				}
				if written[m.Key], keys[m.Key] = true, m.Value; m.Delete {
					delete(keys, m.Key)
				}
			}
			last++
		}
		size, records, oldest := 0, 0, last
		for key, value := range keys {
			v, err := DecodeLogValue(value)
			require.NoError(t, err)
			if oldest, records = min(oldest, v.After), records+len(v.Records); strings.HasPrefix(key, LogKey+"/") {
				size += len(value)
			}
		}
		require.EqualValues(t, last-oldest, records)
		require.NotZero(t, records)
		require.LessOrEqual(t, size, windowBytes)
		require.LessOrEqual(t, len(keys), windowSegments+1)
	})
}
