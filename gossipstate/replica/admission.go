package replica

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// An owner whom this node does not hold yet costs all nodes work, and anybody can make owners. So a node that has found its network
// takes in one after the other; the rest comes by anti-entropy, when it is their turn.
const (
	arrivalRate  = 4                // owners a second. Guess
	arrivalBurst = 256              // at one time, as when many machines are switched on. Guess
	arrivalsFree = 10 * time.Second // from the start, in which all are taken in
)

// settle ends the time in which all owners are taken in, once this node has had all that a peer has.
func (t *loop) settle(now time.Time) {
	if t.arrivals == nil && !t.syncs.CaughtUp().IsZero() && now.Sub(t.began) > arrivalsFree {
		t.arrivals = rate.NewLimiter(arrivalRate, arrivalBurst)
	}
}

// arrives says whether owner may be held from now on, if it is not held on members yet.
func (t *loop) arrives(owner gossipstate.ID, now time.Time) bool {
	if t.arrivals == nil || owner == t.r.self || t.isAuthority(owner) {
		return true
	}
	return t.isMember(owner) || t.arrivals.AllowN(now, 1)
}

func (t *loop) isMember(owner gossipstate.ID) bool {
	_, _, held := t.members().state.Digest(owner)
	return held
}

// capacity is how many owners that a topic does not hold yet would be taken in there now: more need not be asked for.
func (t *loop) capacity(tt *topicState, now time.Time) int {
	switch {
	case t.crammed() && (tt.name == wire.Members || len(t.unfit) >= maxRejected):
		return 0 // the state of members is still requested: it may fit, and otherwise the refusal must be reported
	case t.arrivals == nil && !t.crammed():
		return wire.MaxOwners
	case tt.name == wire.Members:
		return int(t.arrivals.TokensAt(now))
	default:
		return max(0, t.members().items.Len()-tt.items.Len())
	}
}

// bearable are those of wants whose answers would be taken in now.
func (t *loop) bearable(tt *topicState, wants []wire.Want, now time.Time) []wire.Want {
	vacancies := t.capacity(tt, now)
	return slices.DeleteFunc(wants, func(w wire.Want) bool {
		if t.unfit.has(tt.name, w.Owner) {
			return true
		}
		if w.Version > 0 {
			return false
		}
		vacancies--
		return vacancies < 0 || tt.name != wire.Members && !t.isMember(w.Owner)
	})
}

// missing are the members of whom this node holds nothing on a topic, to ask l for them by name; false when hashes do. Hashes cost
// less, but do not tell whose items they are: nodes that a flood of owners has left with different members would get the state of
// strangers in every sync. So names may cost as much as came from l in vain. A node whose memory is nearly full always asks by name.
func (t *loop) missing(tt *topicState, l *link, now time.Time) (owners []gossipstate.ID, named bool) {
	cost := wantBytes * max(1, t.members().items.Len()-tt.items.Len())
	if tt.name == wire.Members || l == nil || l.wasted < cost && !t.crammed() {
		return nil, false
	}
	l.wasted = max(0, l.wasted-cost)
	for _, item := range t.members().state.Items() {
		if _, _, held := tt.state.Digest(item.Owner); !held && !t.unfit.has(tt.name, item.Owner) {
			owners = append(owners, item.Owner)
		}
	}
	return sample(owners, min(t.capacity(tt, now), wire.MaxFrameItems/2)), true
}

// wantBytes is about what naming an owner takes in a frame.
const wantBytes = 40

// sample are n of all at most, chosen by chance, in their order.
func sample[T any](all []T, n int) []T {
	if len(all) <= n {
		return all
	}
	places := rand.Perm(len(all))[:n]
	slices.Sort(places)
	chosen := make([]T, n)
	for i, place := range places {
		chosen[i] = all[place]
	}
	return chosen
}

// Anybody can make owners and peers by the thousand, and have each of them want something. Where only few can have their turn,
// old friends come first.

// establishedAfter is when an owner is an old friend, whatever the age of this node. A guess.
const establishedAfter = time.Hour

// established says whether owner was known to live for half of this node's time. This node is its own friend.
func (t *loop) established(owner gossipstate.ID) bool {
	return owner == t.r.self || t.live.Lived(owner) >= min(time.Since(t.began)/2, establishedAfter)
}

// share is how much of all there is for one more on behalf of owner: all for old friends, half for others.
func (t *loop) share(owner gossipstate.ID, all int) int {
	if t.established(owner) {
		return all
	}
	return all / 2
}

// establishedPeers is who is an old friend, for other goroutines than the table's. It is safe for concurrent use.
type establishedPeers struct {
	snapshot atomic.Pointer[ownerSnapshot] // nil: nobody was looked at yet, and everybody is a friend
	used     atomic.Bool                   // since they were looked through
}

// ownerSnapshot are the owners that are held, and whether each is an old friend.
type ownerSnapshot struct {
	established map[gossipstate.ID]bool
	full        bool // no others are taken in now
}

func (f *establishedPeers) has(p peer.ID) bool {
	f.used.Store(true)
	seen := f.snapshot.Load()
	if seen == nil {
		return true
	}
	owner, err := OwnerOf(p)
	return err == nil && seen.established[owner]
}

// rejects says that p is an owner that is not held, nor would be now.
func (f *establishedPeers) rejects(p peer.ID) bool {
	seen := f.snapshot.Load()
	if seen == nil || !seen.full {
		return false
	}
	owner, err := OwnerOf(p)
	_, held := seen.established[owner]
	return err == nil && !held
}

// refresh looks who they are now, if anybody has asked for them since the last time.
func (f *establishedPeers) refresh(look func() *ownerSnapshot) {
	if f.used.Swap(false) {
		f.snapshot.Store(look())
	}
}

func (t *loop) acquaintances(now time.Time) *ownerSnapshot {
	a := &ownerSnapshot{established: map[gossipstate.ID]bool{t.r.self: true}, full: t.capacity(t.members(), now) == 0}
	for _, item := range t.members().state.Items() {
		a.established[item.Owner] = t.established(item.Owner)
	}
	return a
}
