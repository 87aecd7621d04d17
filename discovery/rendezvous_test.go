package discovery

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

// fakeRouter records the times of its calls. Tests read its fields while all goroutines are blocked, and change them
// with set.
type fakeRouter struct {
	mu         sync.Mutex
	peers      int
	failing    error
	advertised []time.Time
	lookedUp   []time.Time
}

func (r *fakeRouter) set(change func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change()
}

func (r *fakeRouter) size() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.peers
}

func (r *fakeRouter) advertise(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advertised = append(r.advertised, time.Now())
	return r.failing
}

func (r *fakeRouter) find(_ context.Context, found func(peer.AddrInfo)) error {
	found(info("found", 1))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lookedUp = append(r.lookedUp, time.Now())
	return r.failing
}

// loops runs the advertise and lookup loops on r in virtual time. d holds their configuration and counters.
func loops(t *testing.T, r *fakeRouter, test func(t *testing.T, d *Discovery, wake func())) {
	synctest.Test(t, func(t *testing.T) {
		cfg := DefaultConfig()
		cfg.Network = "test"
		d := &Discovery{cfg: cfg, log: slog.New(slog.DiscardHandler), offers: make(chan peer.AddrInfo)}
		ctx, cancel := context.WithCancel(t.Context())
		advertise, lookup := make(chan struct{}, 1), make(chan struct{}, 1)
		ended := make(chan struct{}, 3)
		go func() { d.advertiseLoop(ctx, r, advertise); ended <- struct{}{} }()
		go func() { d.lookupLoop(ctx, r, lookup); ended <- struct{}{} }()
		go func() {
			for range d.offers {
			}
			ended <- struct{}{}
		}()
		test(t, d, func() { wake(advertise); wake(lookup) })
		cancel()
		<-ended
		<-ended
		close(d.offers)
		<-ended
	})
}

// longestGap returns the longest interval between consecutive times.
func longestGap(times []time.Time) time.Duration {
	var longest time.Duration
	for i := 1; i < len(times); i++ {
		longest = max(longest, times[i].Sub(times[i-1]))
	}
	return longest
}

func TestRecordIsRenewedWellBeforeExpiryOverSevenDays(t *testing.T) {
	r := &fakeRouter{peers: 1}
	loops(t, r, func(t *testing.T, d *Discovery, _ func()) {
		started := time.Now()
		d.count.neighbours.Store(8)
		synctest.Sleep(7 * 24 * time.Hour)
		require.LessOrEqual(t, r.advertised[0].Sub(started), firstAdvertise)
		require.LessOrEqual(t, r.advertised[1].Sub(r.advertised[0]), firstRenewal, "the next soon, while the network settles")
		require.LessOrEqual(t, longestGap(append(r.advertised, time.Now())), recordTTL/3)
		require.Less(t, len(r.advertised), 7*24*2+10, "no more often than every half an hour")
		require.Equal(t, uint64(len(r.advertised)), d.Counters().Advertisements)
		require.Equal(t, r.advertised[len(r.advertised)-1], d.Counters().LastAdvertise)
	})
}

func TestLookupsAreRepeatedWhileNeighboursAreMissingAndRareOtherwise(t *testing.T) {
	r := &fakeRouter{peers: 1}
	loops(t, r, func(t *testing.T, d *Discovery, wake func()) {
		synctest.Sleep(7 * 24 * time.Hour)
		require.LessOrEqual(t, longestGap(r.lookedUp), maxRetry)
		require.LessOrEqual(t, r.lookedUp[1].Sub(r.lookedUp[0]), 2*lookupDelay)
		require.Less(t, len(r.lookedUp), 7*24*240+20, "no more often than every 15 s")

		d.count.neighbours.Store(8)
		wake()
		synctest.Sleep(maxRetry)
		r.set(func() { r.lookedUp = nil })
		synctest.Sleep(4 * time.Hour)
		require.GreaterOrEqual(t, len(r.lookedUp), 8, "none is of its own choice: it goes on")
		require.LessOrEqual(t, r.lookedUp[1].Sub(r.lookedUp[0]), 4*time.Minute)
		require.Less(t, len(r.lookedUp), 18, "less and less often, for there may be nobody else")

		d.count.chosen.Store(4)
		wake()
		r.set(func() { r.lookedUp = nil })
		synctest.Sleep(24 * time.Hour)
		require.LessOrEqual(t, longestGap(r.lookedUp), d.cfg.LookupInterval)
		require.Less(t, len(r.lookedUp), 24*2+2)

		d.count.chosen.Store(1)
		wake()
		r.set(func() { r.lookedUp = nil })
		synctest.Sleep(maxRetry)
		require.NotEmpty(t, r.lookedUp, "those of its own choice went: soon")
		d.count.chosen.Store(4)
		wake()
		synctest.Sleep(time.Minute)

		r.set(func() { r.lookedUp = nil })
		d.count.neighbours.Store(1)
		wake()
		synctest.Sleep(lookupDelay)
		require.NotEmpty(t, r.lookedUp, "neighbours went: soon, not at the end of a long pause")
	})
}

func TestAdvertiseAndLookupWaitForNonEmptyRoutingTable(t *testing.T) {
	r := &fakeRouter{}
	loops(t, r, func(t *testing.T, _ *Discovery, wake func()) {
		synctest.Sleep(time.Hour)
		require.Empty(t, r.advertised)
		require.Empty(t, r.lookedUp)
		wake() // a peer was identified, and enters the routing table a moment later
		synctest.Sleep(tableRetry / 4)
		r.set(func() { r.peers = 1 })
		synctest.Sleep(3*tableRetry + lookupDelay)
		r.set(func() { require.NotEmpty(t, r.lookedUp) })
		synctest.Sleep(firstAdvertise)
		require.Len(t, r.advertised, 1)
	})
}

func TestEmptyRoutingTableIsPolledWithoutAWakeup(t *testing.T) {
	r := &fakeRouter{}
	loops(t, r, func(t *testing.T, _ *Discovery, _ func()) {
		synctest.Sleep(time.Hour)
		r.set(func() { r.peers = 1 })
		synctest.Sleep(maxRetry + lookupDelay)
		r.set(func() { require.NotEmpty(t, r.lookedUp) })
		synctest.Sleep(firstAdvertise)
		require.NotEmpty(t, r.advertised)
	})
}

func TestAnAdvertisementThatFailsIsTriedAgainSoon(t *testing.T) {
	r := &fakeRouter{peers: 1, failing: errors.New("no")}
	loops(t, r, func(t *testing.T, d *Discovery, _ func()) {
		synctest.Sleep(time.Hour)
		require.LessOrEqual(t, longestGap(r.advertised), maxRetry)
		got := d.Counters()
		require.Zero(t, got.Advertisements)
		require.True(t, got.LastAdvertise.IsZero())
		require.Equal(t, uint64(len(r.advertised)), got.AdvertiseFailures)
		require.Equal(t, got.Lookups, got.LookupFailures)

		r.set(func() { r.failing = nil })
		synctest.Sleep(maxRetry)
		require.NotZero(t, d.Counters().Advertisements)
		require.False(t, d.Counters().LastAdvertise.IsZero())
	})
}

func TestFrequentWakeupsDoNotCauseABusyLoop(t *testing.T) {
	r := &fakeRouter{peers: 1}
	loops(t, r, func(t *testing.T, _ *Discovery, wake func()) {
		for range 10_000 {
			wake()
			synctest.Sleep(time.Millisecond)
		}
		require.LessOrEqual(t, len(r.lookedUp), 2, "10 s of wakes: no two lookups within 5 s")
		require.NotEmpty(t, r.lookedUp, "and none is put off by them")
	})
}

func TestFewOfManyNodesAdvertise(t *testing.T) {
	for _, test := range []struct {
		name                           string
		candidates, neighbours, chosen int64
		early                          bool
	}{
		{"a small network", sampleSize - 1, 8, 4, true},
		{"a huge one", 1 << 60, 8, 4, false},
		{"too few neighbours", 1 << 60, 1, 1, true},
		{"too few chosen neighbours", 1 << 60, 8, 0, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := &fakeRouter{peers: 1}
			loops(t, r, func(t *testing.T, d *Discovery, _ func()) {
				d.count.candidates.Store(test.candidates)
				d.count.neighbours.Store(test.neighbours)
				d.count.chosen.Store(test.chosen)
				synctest.Sleep(firstAdvertise)
				require.Equal(t, test.early, d.Counters().Advertisements > 0)
				synctest.Sleep(firstRenewal)
				require.Equal(t, test.early, d.Counters().Advertisements > 1)
			})
		})
	}
}
