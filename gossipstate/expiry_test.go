package gossipstate

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func expiring(key, value string, at time.Time) Mutation {
	return Mutation{Key: key, Value: []byte(value), Expires: uint64(at.UnixMilli())}
}

func TestAnExpiredEntryOfAGoneOwnerStillHidesWhatItBeat(t *testing.T) {
	older, owner, reader := newAuthor(1), newAuthor(2), New(DefaultConfig(testDomain))
	older.write(t, testStart, set("k", "older"))
	older.snapshot(t, owner.state)
	end := testStart.Add(time.Minute)
	owner.write(t, testStart, expiring("k", "newer", end), Mutation{Key: "far", Expires: math.MaxUint64})
	older.snapshot(t, reader)
	owner.snapshot(t, reader)
	fingerprint := reader.Fingerprint()

	require.Empty(t, reader.Expire(end.Add(time.Hour)), "a live owner ends its own entries, whatever the reader's clock shows")
	reader.SetGone(owner.self.ID, true, testStart)
	require.Empty(t, reader.Expire(end.Add(-time.Millisecond)))
	events := reader.Expire(end)
	require.Len(t, events, 1)
	require.Equal(t, EventDelete, events[0].Kind)
	require.Equal(t, owner.self.ID, events[0].New.Owner)
	require.False(t, reader.Visible(reader.Get("k")).Live())
	require.True(t, reader.Visible(reader.Get("far")).Live())
	require.Equal(t, fingerprint, reader.Fingerprint())

	reader.SetGone(owner.self.ID, false, end)
	require.Empty(t, reader.Expire(end.Add(returnGrace/2)), "the key does not reappear while the tombstone is on its way")
	owner.write(t, end, Mutation{Key: "k", Withdraw: true})
	require.Empty(t, owner.snapshot(t, reader).Events, "readers are told once")
}

// expiryModel is what a reader should see, computed from scratch.
type expiryModel struct {
	*slowState
	lag     time.Duration
	now     time.Time
	gone    map[ID]bool
	back    map[ID]time.Time
	horizon map[ID]time.Time
}

func (m *expiryModel) tick() {
	for owner := range m.gone {
		if m.gone[owner] {
			m.horizon[owner] = m.now
		} else if m.now.Sub(m.back[owner]) >= returnGrace {
			delete(m.horizon, owner)
		}
	}
}

func (m *expiryModel) view() map[eventKey]string {
	view := map[eventKey]string{}
	for _, r := range m.list() {
		at := time.UnixMilli(int64(r.Entry.Expires))
		expired := r.Entry.Expires != 0 && (!at.After(m.horizon[r.Owner]) || m.lag > 0 && !at.After(m.now.Add(-m.lag)))
		if r.Live() && !expired {
			view[eventName(r.Owner, r.Entry.Key)] = string(r.Entry.Value)
		}
	}
	return view
}

// Whatever is written, delivered, dropped and judged, reads and the replayed events both equal the model.
func TestExpiryFollowsTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		authors := []*author{newAuthor(1), newAuthor(2), newAuthor(3)}
		reader := New(DefaultConfig(testDomain))
		m := &expiryModel{
			slowState: newSlowState(), now: testStart, gone: map[ID]bool{}, back: map[ID]time.Time{}, horizon: map[ID]time.Time{},
			lag: rapid.SampledFrom([]time.Duration{0, 0, 5 * time.Second}).Draw(t, "lag"),
		}
		reader.SetExpiryLag(m.lag)
		tick := func() {
			m.tick()
			m.replay(t, reader.Expire(m.now))
		}
		tick()
		replay := func(r Result) {
			for _, e := range r.Events {
				if e.Kind != EventLost {
					m.replay(t, []Event{e})
				}
			}
		}
		anAuthor, aKey := rapid.SampledFrom(authors), rapid.SampledFrom([]string{"a", "b", "~/c"})
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				a, write := anAuthor.Draw(t, "author"), set(aKey.Draw(t, "key"), fmt.Sprint(rapid.IntRange(0, 3).Draw(t, "value")))
				if ttl := rapid.IntRange(0, 4).Draw(t, "ttl"); ttl > 0 {
					write.Expires = uint64(m.now.Add(time.Duration(ttl) * 3 * time.Second).UnixMilli())
				}
				a.write(t, testStart, write)
			},
			"end own": func(t *rapid.T) {
				a := anAuthor.Draw(t, "author")
				for _, key := range a.state.Expired(a.self.ID, m.now) {
					a.write(t, testStart, Mutation{Key: key, Withdraw: true})
				}
			},
			"deliver": func(t *rapid.T) {
				a := anAuthor.Draw(t, "author")
				replay(a.snapshot(t, reader))
				m.copies[a.self.ID] = slowCopy{entries: entriesOf(a.state, a.self.ID)}
			},
			"forget": func(t *rapid.T) {
				owner := anAuthor.Draw(t, "author").self.ID
				replay(reader.Drop(owner))
				delete(m.copies, owner)
			},
			"judge": func(t *rapid.T) {
				owner, gone := anAuthor.Draw(t, "author").self.ID, rapid.Bool().Draw(t, "gone")
				if m.gone[owner] && !gone {
					m.back[owner] = m.now
				}
				m.gone[owner] = gone
				reader.SetGone(owner, gone, m.now)
				tick()
			},
			"wait": func(t *rapid.T) {
				m.now = m.now.Add(time.Duration(rapid.IntRange(1, 8).Draw(t, "seconds")) * time.Second)
				tick()
			},
			"": func(t *rapid.T) {
				got := map[eventKey]string{}
				for _, r := range reader.List("") {
					if reader.Visible(r).Live() {
						got[eventName(r.Owner, r.Entry.Key)] = string(r.Entry.Value)
					}
				}
				require.Equal(t, m.view(), got)
				require.Equal(t, m.view(), m.seen)
			},
		})
	})
}

func TestSearchForExpiredEntriesSkipsTheOthers(t *testing.T) {
	owner := newAuthor(1)
	var mutations []Mutation
	for i := range 1000 {
		mutations = append(mutations, expiring(fmt.Sprint(i), "", testStart.Add(time.Duration(i+1)*time.Second)))
	}
	owner.write(t, testStart, mutations...)
	owner.write(t, testStart, Mutation{Key: "0", Delete: true}, set("1", "permanent"))
	now := testStart.Add(4 * time.Second)
	require.Equal(t, []string{"2", "3"}, owner.state.Expired(owner.self.ID, now))

	tree := owner.state.owners[owner.self.ID].tree
	next := tree.top.eachExpiring(uint64(now.UnixMilli()), func(*Entry) {})
	require.EqualValues(t, now.Add(time.Second).UnixMilli(), next)

	// A search that visited the leaves would find these, although their parents still show the later expiry.
	tree.each(func(e *Entry) bool { e.Expires = 1; return true })
	require.Empty(t, owner.state.Expired(owner.self.ID, testStart))
}
