package policy

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// fetcher is a peer of a leaf that writes without pause.
type fetcher struct {
	topic   string
	group   int  // the peers of one group pass copies on to each other
	rate    int  // bytes a second that it receives
	forgets bool // it never completes a copy

	holds  wire.Version
	staged int
	gotAt  int
	stall  int // the most seconds without a new copy
	bytes  int
}

// fetchFor lets each peer ask once a second. A new copy takes so many bytes.
func fetchFor(seconds, copyBytes int, peers ...*fetcher) {
	var u Uplink
	for second := range seconds {
		now := time.Unix(1_700_000_000+int64(second), 0)
		admitted := map[*fetcher]bool{}
		for i, p := range peers {
			p.stall = max(p.stall, second-p.gotAt)
			if u.Admits(Fetch{Topic: p.topic, Peer: wire.ID{byte(i + 1)}, Holds: p.holds, Size: copyBytes}, true, now) {
				admitted[p] = true
			}
		}
		for i, p := range peers {
			if !admitted[p] {
				continue
			}
			sent := min(p.rate, uplinkRate/len(admitted))
			u.Sent(p.topic, wire.ID{byte(i + 1)}, sent, now)
			if p.staged, p.bytes = p.staged+sent, p.bytes+sent; p.staged < copyBytes || p.forgets {
				continue
			}
			for _, other := range peers {
				if other.group == p.group {
					other.holds, other.staged, other.gotAt = wire.Version(second+1), 0, second
				}
			}
		}
	}
}

const uplinkRate = 100_000

func TestOnePeerFetchesForAllThatItReaches(t *testing.T) {
	helper, other := &fetcher{rate: uplinkRate}, &fetcher{rate: uplinkRate}
	fetchFor(300, 15*uplinkRate, helper, other)
	require.Zero(t, other.bytes)
}

func TestLongTransferKeepsItsTurn(t *testing.T) {
	helper, other := &fetcher{rate: uplinkRate}, &fetcher{rate: uplinkRate}
	fetchFor(300, 295*uplinkRate, helper, other)
	require.NotZero(t, other.holds)
	require.LessOrEqual(t, other.bytes, 5*uplinkRate/2, "one trial")
}

func TestPeerWithASlowDownlinkLosesItsTurn(t *testing.T) {
	slow, fast := &fetcher{rate: uplinkRate / 20}, &fetcher{rate: uplinkRate}
	fetchFor(300, 10*uplinkRate, slow, fast)
	require.Less(t, fast.stall, 40, "the slow peer needs 200 s for a copy")
}

func TestNoPeerKeepsALeafsWritesFromTheOthers(t *testing.T) {
	for name, first := range map[string]*fetcher{
		"it reaches no other peer":  {rate: uplinkRate},
		"it fetches another topic":  {rate: uplinkRate, topic: "logs"},
		"it never completes a copy": {rate: uplinkRate, forgets: true},
	} {
		t.Run(name, func(t *testing.T) {
			second, third := &fetcher{group: 1, rate: uplinkRate}, &fetcher{group: 2, rate: uplinkRate}
			fetchFor(300, 2*uplinkRate, first, second, third)
			require.Less(t, max(second.stall, third.stall), 35)
		})
	}
}
