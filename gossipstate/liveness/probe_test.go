package liveness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// asker makes inquiries about members and records the answers.
type asker struct {
	t     *testing.T
	dials *Dials
	told  []Answer
}

func newAsker(t *testing.T) *asker { return &asker{t: t, dials: NewDials()} }

func (a *asker) inquiry(owner wire.ID, now time.Time) Inquiry {
	return Inquiry{Owner: owner, Until: now.Add(time.Second), Tell: func(answer Answer, _ time.Time) { a.told = append(a.told, answer) }}
}

func (a *asker) requireAsked(q Inquiry, now time.Time, begin, ok bool) {
	a.t.Helper()
	began, taken := a.dials.Ask(q, now)
	require.Equal(a.t, begin, began, "begins")
	require.Equal(a.t, ok, taken, "taken")
}

func TestInquiriesShareOneDial(t *testing.T) {
	a, now := newAsker(t), epoch
	a.requireAsked(a.inquiry(id('m'), now), now, true, true)
	a.requireAsked(a.inquiry(id('m'), now), now, false, true)
	a.requireAsked(a.inquiry(id('n'), now), now, true, true)
	require.Empty(t, a.told)
	require.Equal(t, 2, a.dials.Running())

	now = now.Add(100 * time.Millisecond)
	a.dials.Ended(id('m'), Reached, now)
	require.Equal(t, []Answer{Reached, Reached}, a.told)
	require.Equal(t, 1, a.dials.Running())

	a.requireAsked(a.inquiry(id('m'), now), now, false, true)
	require.Len(t, a.told, 3, "it was answered just now")
	later := a.inquiry(id('m'), now)
	later.Generation = 2
	a.requireAsked(later, now, true, true)
	require.Len(t, a.told, 3, "another process may be elsewhere")

	a.dials.Ended(id('m'), PortRefused, now)
	now = now.Add(dialResultTTL)
	a.requireAsked(later, now, true, true)
	require.Equal(t, []Answer{Reached, Reached, Reached, PortRefused}, a.told)
}

func TestAnInquiryIsAnsweredByItsDeadline(t *testing.T) {
	a, now := newAsker(t), epoch
	hasty := a.inquiry(id('m'), now)
	hasty.Until = now.Add(AskedTimeout)
	a.requireAsked(hasty, now, true, true)
	a.requireAsked(a.inquiry(id('m'), now), now, false, true)
	a.dials.Overdue(hasty.Until.Add(-1))
	require.Empty(t, a.told)
	a.dials.Overdue(hasty.Until)
	require.Equal(t, []Answer{Unreachable}, a.told)
	a.dials.Ended(id('m'), Reached, now.Add(700*time.Millisecond))
	require.Equal(t, []Answer{Unreachable, Reached}, a.told)
	a.dials.Overdue(now.Add(time.Hour))
	require.Len(t, a.told, 2, "each is told once")
	require.Empty(t, a.dials.all)
}

// Each new neighbour has a fresh allowance, so the dials for all neighbours together have their own limit.
func TestDialsForNeighboursAreRateLimited(t *testing.T) {
	a, now := newAsker(t), epoch
	member := func(i int) Inquiry {
		q := a.inquiry(wire.ID{byte(i), byte(i >> 8)}, now)
		q.ForNeighbour = true
		return q
	}
	for i := range maxNeighbourDials {
		a.requireAsked(member(i), now, true, true)
	}
	a.requireAsked(member(maxNeighbourDials), now, false, false)
	for i := range maxNeighbourDials {
		a.dials.Ended(member(i).Owner, Unreachable, now)
	}
	for i := maxNeighbourDials; i < neighbourDialBurst; i++ {
		a.requireAsked(member(i), now, true, true)
		a.dials.Ended(member(i).Owner, Unreachable, now)
	}
	a.requireAsked(member(neighbourDialBurst), now, false, false)
	require.Len(t, a.told, neighbourDialBurst, "who is refused is not told")

	for i := range maxDials { // this node's own dials are limited separately
		own := member(neighbourDialBurst + i)
		own.ForNeighbour = false
		a.requireAsked(own, now, true, true)
	}
	a.requireAsked(a.inquiry(id('m'), now), now, false, false)
	now = now.Add(time.Second)
	a.dials.Ended(member(neighbourDialBurst).Owner, Reached, now)
	a.requireAsked(member(2*neighbourDialBurst), now, true, true)
}
