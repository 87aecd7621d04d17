package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/p2pnode/p2pnode/gossipstate/internal/load"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// everyday is the interval at which twelve owners make 96 changes a second.
const everyday = time.Second / 8

func newUncongested(owners int) *paced {
	p := newPaced(owners)
	p.SetAnnounced(false, false)
	return p
}

func TestPacerPushesAboveTheBudgetWhileNothingIsLate(t *testing.T) {
	p := newUncongested(12)
	for range 100 {
		p.run(12, everyday, everyday)
		wait, _ := p.Release(false, p.now)
		require.Zero(t, wait)
		require.False(t, p.Polling(p.now))
	}
}

func TestPacerFindsQueuesOnLinksWhateverTheClocks(t *testing.T) {
	p := newUncongested(12)
	receive := func(queued time.Duration) {
		for range 16 {
			p.run(12, everyday, everyday)
			for n := 1; n < 12; n++ {
				written := p.now.Add(time.Duration(n-6)*time.Hour - queued)
				p.Arrived(&wire.Update{Digest: p.held[n], Entries: []wire.Entry{{Written: uint64(written.UnixMilli())}}}, p.now)
			}
		}
	}
	receive(0)
	receive(load.SaturatedDelay / 2)
	require.False(t, p.Polling(p.now))
	receive(2 * load.SaturatedDelay)
	require.True(t, p.Congested(p.now))
	require.Positive(t, p.meter.Grace(), "beats are late on full links")
	p.run(12, everyday, time.Minute)
	require.True(t, p.Congested(p.now), "pushing into full links is retried seldom")
	p.run(12, everyday, 10*time.Second)
	require.False(t, p.Polling(p.now))
}

func TestPacerKeepsPushingAfterSingleLongWaits(t *testing.T) {
	p := newUncongested(12)
	for range 5 {
		p.run(12, everyday, 3*time.Second)
		p.meter.Queued(3*load.SaturatedLag, p.now)
		wait, _ := p.Release(false, p.now)
		require.Zero(t, wait)
		require.False(t, p.Polling(p.now))
	}
}

func TestFullLinkCongestsATopicAlthoughFewRumorsArrive(t *testing.T) {
	p := newUncongested(32)
	p.run(10, time.Second, 5*time.Second)
	for range 16 {
		p.meter.RumorDelayed(time.Second, p.now)
		p.meter.RumorWaited(0, p.now)
	}
	p.change(1, 1, true)
	require.True(t, p.Congested(p.now))
}

func TestPollsAdaptToTheirDuration(t *testing.T) {
	for took, interval := range map[time.Duration]time.Duration{time.Millisecond: PollEveryMin, 20 * time.Millisecond: PollEvery, 2 * SlowPoll: PollEvery} {
		f := newFixture(2)
		f.beat(true, f.peer(1), f.peer(2))
		ps := Polls{Load: &load.Meter{}}
		for range 2 {
			f.advance(time.Second)
			p := ps.Due(f.View, func(*Peer) bool { return true })
			f.advance(took)
			ps.Done(p, true, 0, f.Now)
		}
		require.Equal(t, f.Now.Add(interval-took), ps.Next(f.Now))
		require.Equal(t, took > SlowPoll, ps.Load.Saturated(f.Now), "owners must not push into full links")
		require.Equal(t, took > SlowPoll, ps.Load.Grace() > 0, "beats are late on full links")
	}
}

func TestOnlyABusyNodeOfALargeNetworkLeavesJoinsToSyncs(t *testing.T) {
	var meter load.Meter
	now := time.Unix(1_700_000_000, 0)
	require.False(t, LeaveJoinToSyncs(wire.Members, 100, &meter, now))
	meter.Queued(load.Starved, now)
	require.True(t, LeaveJoinToSyncs(wire.Members, 100, &meter, now))
	require.False(t, LeaveJoinToSyncs(wire.Members, 20, &meter, now))
	require.False(t, LeaveJoinToSyncs("main", 100, &meter, now))
}

func TestPacerTriesPushingAgainWithBackoff(t *testing.T) {
	p := newUncongested(12)
	p.run(12, everyday, 5*time.Second)
	congestedFor := func() time.Duration {
		p.meter.Queued(2*load.SaturatedLag, p.now)
		p.run(12, everyday, 2*everyday)
		p.meter.Queued(2*load.SaturatedLag, p.now)
		began := p.now
		for p.run(12, everyday, everyday); p.Polling(p.now); p.run(12, everyday, everyday) {
			require.Less(t, p.now.Sub(began), time.Hour)
		}
		return p.now.Sub(began).Truncate(time.Second)
	}
	for _, want := range []time.Duration{CongestionMin, congestionGrowth * CongestionMin, CongestionMax, CongestionMax} {
		require.Equal(t, want+time.Second, congestedFor(), "the meter remembers the wait for a second")
	}
	p.run(12, everyday, 2*CongestionMin)
	require.Equal(t, CongestionMin+time.Second, congestedFor())
}

func TestPacerDoesNotTryPushingWhilePollsKeepTheCPUBusy(t *testing.T) {
	p := newUncongested(12)
	p.run(12, everyday, 5*time.Second)
	p.meter.Queued(time.Second, p.now)
	for range 200 {
		p.meter.Queued(load.SaturatedLag*3/4, p.now)
		p.run(12, everyday, everyday)
		require.True(t, p.Polling(p.now))
	}
}

func TestOwnersStaggerTheRumorsThatASubscriberNeeds(t *testing.T) {
	holds := func(self wire.ID) (held [2]time.Duration) {
		p := newPaced(32)
		p.run(32, everyday, 5*time.Second)
		p.Release(false, p.now) // the lone change
		p.self, p.writers[self] = self, p.writers[p.self]
		for i := range held {
			for wait, _ := p.Release(true, p.now); wait > 0; wait, _ = p.Release(true, p.now) {
				p.run(32, everyday, everyday)
				held[i] += everyday
			}
		}
		return held
	}
	late, early := holds(wire.ID{16: 1}), holds(wire.ID{16: 128})
	require.InDelta(t, late[0]/2, early[0], float64(everyday))
	require.Equal(t, late[1], early[1])
}

func TestAnnouncedCongestionDoesNotSustainItself(t *testing.T) {
	p := newPaced(12)
	p.run(12, everyday, 5*time.Second)
	require.True(t, p.Polling(p.now))
	require.False(t, p.Congested(p.now))
	p.SetAnnounced(true, false)
	require.False(t, p.Polling(p.now))
}

// Each of 10,000 owners writes every 5 s, so every change is lone. All nodes see the same, so this one's decision stands for the writer's.
func TestTenThousandWritersAreSyncedWithoutRumors(t *testing.T) {
	const owners, perSecond = 10_000, 2000
	p := newUncongested(owners)
	for n := range owners {
		p.held[n] = wire.Digest{Owner: ownerN(n), Generation: 1, Version: 1}
	}
	for second := range 30 {
		rumors := 0
		for i := range perSecond {
			p.now = p.now.Add(time.Second / perSecond)
			pushed := !p.LeaveToSyncs(false, p.now)
			if p.change((second*perSecond+i)%owners, 1, pushed); pushed {
				rumors++
			}
		}
		p.Maintain(owners, p.now)
		p.SetAnnounced(p.Congested(p.now), false)
		require.True(t, p.Syncing(p.now), "no poll names the owners, so none is left out")
		require.Equal(t, second == 0, rumors > 0, "second %d", second)
	}
	require.False(t, p.LeaveToSyncs(true, p.now), "a subscriber needs rumors")
	require.False(t, p.LeaveToSyncs(false, p.now.Add(ActiveFor)), "the load has ended")
}

func TestTrustedNetworkAdmitsTenThousandOwnersAtOnce(t *testing.T) {
	for trusted, want := range map[bool]int{true: 10_000, false: ArrivalBurst} {
		a, now, admitted := NewAdmission(), time.Unix(1_700_000_000, 0), 0
		a.Trusted = trusted
		a.Maintain(true, now)
		for admitted < 10_000 && a.AllowNewOwner(now) {
			admitted++
		}
		require.Equal(t, want, admitted)
	}
}

func TestBurstsLeaveAtOnceAndWithinTheReceiversLimit(t *testing.T) {
	var w RumorWindow
	now, receiver := time.Unix(1_700_000_000, 0), rate.NewLimiter(RumorRate, RumorBurst)
	for sent := 1; sent < 1000; sent++ {
		require.True(t, receiver.AllowN(now, 1))
		wait := w.Wait(100, 0, true, now)
		require.True(t, sent >= PublishBurst || wait == BurstGap, "rumor %d", sent)
		now = now.Add(wait)
	}
	now = now.Add(time.Second)
	require.Equal(t, BurstGap, w.Wait(100, 0, true, now))
	require.Equal(t, PublishEvery, w.Wait(100, 0, false, now))
	require.Equal(t, 2*PublishEvery, w.Wait(LargeRumor, 0, true, now))
}
