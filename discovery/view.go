package discovery

import (
	"math/rand/v2"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// The view follows Brahms (Bortnikov, Gurevich, Keidar, Kliot, Shraer, "Brahms: Byzantine Resilient Random Membership
// Sampling", Computer Networks 53, 2009) rather than Cyclon. In Cyclon each exchange swaps entries, so a peer that
// answers with its accomplices replaces the honest entries that it took, and nothing restores them. In Brahms a peer
// pushes only itself, other peers' knowledge is accepted only on request, and part of the view comes from min-wise
// samples of all peers ever seen, which repetition cannot bias.
//
// The differences from the paper are:
//   - There is one exchange per round rather than a third of the view, because an idle network must cost almost
//     nothing. Entries that a round does not replace are kept, and the shares are smaller than the paper's 45, 45 and
//     10 %.
//   - The paper limits pushes by making them costly. Here a push requires the peer's own connection, and each group
//     (see groupOf) has a quota of the pushes of a round, of the view, and of the samples.
//   - The paper probes samples. Here a failed dial removes a peer from the view and the samples, and a peer that no
//     node has been connected to for staleAfter is neither offered nor accepted.
const (
	viewSize    = 32 // guess: the paper uses the cube root of the network's size, so this suffices for 32,768 nodes
	sampleCount = 32

	pushShare   = 8 // view slots per round for peers that queried this node
	pullShare   = 6 // for peers from responses; larger values cluster the views in TestAStarBecomesARandomGraph
	sampleShare = 3 // for sampled peers

	// maxPushes is the maximum number of pushes in a round. A round with more discards them all (the paper's
	// "blocking"). An honest node sends one push per round, to one peer.
	maxPushes = 14

	// groupSeats is the maximum number of view slots for one network group while peers of other groups are available.
	// groupPushes is how many of them the pushes of one round may fill.
	groupSeats  = viewSize / 4
	groupPushes = 2
)

// seat is an entry of the view: a peer and its network group.
type seat struct {
	id    peer.ID
	group string
}

// view is a bounded random sample of the network. It has no clock and no lock. Its owner, candidates, removes dead
// peers.
type view struct {
	rng      *rand.Rand
	members  []seat // at most viewSize
	samplers []sampler
	pushes   []seat // pushes of this round
	pushed   int    // number of pushes in this round, including those not kept in pushes
	pulls    []seat // peers pulled in this round
	blocked  uint64 // pushes discarded because their round had too many
}

func newView(rng *rand.Rand) *view {
	v := &view{rng: rng, samplers: make([]sampler, sampleCount)}
	for i := range v.samplers {
		v.samplers[i].reset(rng)
	}
	return v
}

// observe passes s to every sampler.
func (v *view) observe(s seat) {
	for i := range v.samplers {
		v.samplers[i].observe(s)
	}
}

// refill feeds seats to the empty samplers. The others have already seen them.
func (v *view) refill(seats []seat) {
	for i := range v.samplers {
		if v.samplers[i].held {
			continue
		}
		for _, s := range seats {
			v.samplers[i].observe(s)
		}
	}
}

// push records that the peer s contacted this node itself.
func (v *view) push(s seat) {
	if v.pushed++; v.pushed <= maxPushes && !holds(v.pushes, s.id) {
		v.pushes = append(v.pushes, s)
	}
	v.seat(s)
}

// pull records the peers that a neighbour returned in response to this node's request.
func (v *view) pull(answer []seat) {
	for _, s := range answer {
		if len(v.pulls) < 2*offerSize && !holds(v.pulls, s.id) {
			v.pulls = append(v.pulls, s)
		}
		v.seat(s)
	}
}

// seat adds s to the view immediately if there is a free slot, so that a starting node need not wait for rounds.
func (v *view) seat(s seat) {
	if len(v.members) < viewSize && !holds(v.members, s.id) {
		v.members = append(v.members, s)
	}
}

// endRound ends a round. Some seats go to pushed, pulled and sampled peers, and the others are kept.
func (v *view) endRound() {
	var next []seat
	if v.pushed <= maxPushes {
		next = v.draw(next, v.pushes, pushShare, groupPushes)
	} else {
		v.blocked += uint64(v.pushed)
	}
	next = v.draw(next, v.pulls, pullShare, groupSeats)
	next = v.draw(next, v.samples(), sampleShare, groupSeats)
	next = v.draw(next, v.members, viewSize, groupSeats)
	for _, rest := range [][]seat{v.members, v.pulls, v.pushes} { // seats are still free, so groups may exceed their quota
		next = v.draw(next, rest, viewSize, viewSize)
	}
	v.members, v.pushes, v.pulls, v.pushed = next, nil, nil, 0
}

// draw appends up to n random entries of from to seats, keeping at most viewSize in total and perGroup per group.
func (v *view) draw(seats, from []seat, n, perGroup int) []seat {
	from = slices.Clone(from)
	v.rng.Shuffle(len(from), func(i, j int) { from[i], from[j] = from[j], from[i] })
	groups := map[string]int{}
	for _, s := range seats {
		groups[s.group]++
	}
	for _, s := range from {
		if n == 0 || len(seats) >= viewSize {
			break
		}
		if groups[s.group] < perGroup && !holds(seats, s.id) {
			groups[s.group]++
			seats = append(seats, s)
			n--
		}
	}
	return seats
}

// samples returns the distinct peers that the samplers have selected.
func (v *view) samples() []seat {
	var all []seat
	for _, s := range v.samplers {
		if s.held && !holds(all, s.seat.id) {
			all = append(all, s.seat)
		}
	}
	return all
}

// drop removes id, which is dead or no longer known. It reports whether a sampler lost its selection, in which case the
// caller must call observe again for every known peer.
func (v *view) drop(id peer.ID) (resample bool) {
	is := func(s seat) bool { return s.id == id }
	v.members = slices.DeleteFunc(v.members, is)
	v.pushes = slices.DeleteFunc(v.pushes, is)
	v.pulls = slices.DeleteFunc(v.pulls, is)
	for i := range v.samplers {
		if s := &v.samplers[i]; s.held && s.seat.id == id {
			s.reset(v.rng)
			resample = true
		}
	}
	return resample
}

// regroup updates the network group of a peer. Like drop, it reports whether every known peer must be observed again.
func (v *view) regroup(s seat) (resample bool) {
	for _, seats := range [][]seat{v.members, v.pushes, v.pulls} {
		if i := slices.IndexFunc(seats, func(o seat) bool { return o.id == s.id }); i >= 0 {
			seats[i] = s
		}
	}
	for i := range v.samplers {
		if o := &v.samplers[i]; o.held && o.seat.id == s.id {
			o.held = false
			resample = true
		}
	}
	return resample
}

// has reports whether id is in the view or selected by a sampler.
func (v *view) has(id peer.ID) bool {
	return holds(v.members, id) || slices.ContainsFunc(v.samplers, func(s sampler) bool { return s.held && s.seat.id == id })
}

func holds(seats []seat, id peer.ID) bool {
	return slices.ContainsFunc(seats, func(s seat) bool { return s.id == id })
}
