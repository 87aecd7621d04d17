package conns

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestTableAndScheduleArePure(t *testing.T) {
	puretest.CheckFiles(t, []string{"github.com/libp2p/go-libp2p/core/peer"}, "backoff.go", "reason.go", "redial.go", "table.go")
}

func TestEveryReasonHasAName(t *testing.T) {
	require.Equal(t, "bootstrap,command,inbound,other", (Bootstrap | Command | Inbound | Other).String())
	require.Equal(t, Other, Reason(1)<<(len(reasonNames)-1))
}

func TestOriginOfANewConnection(t *testing.T) {
	out, in := conn{id: "new", outbound: true}, conn{id: "new"}
	for name, c := range map[string]struct {
		before []conn
		dials  []Reason
		added  conn
		want   Reason
	}{
		"the result of a dial":        {dials: []Reason{Partner}, added: out, want: Partner},
		"two dials share it":          {dials: []Reason{Partner, Sync}, added: out, want: Partner | Sync},
		"the peer was faster":         {dials: []Reason{Partner}, added: in, want: Inbound},
		"nothing here has dialled":    {added: out, want: Other},
		"a punch for the peer's dial": {before: []conn{{id: "old", relayed: true}}, added: out, want: Inbound},
		"a punch for the application": {before: []conn{{id: "old", relayed: true, outbound: true}}, dials: []Reason{Source}, added: out, want: Other},
		"a second direct connection":  {before: []conn{{id: "old"}}, added: out, want: Other},
	} {
		t.Run(name, func(t *testing.T) {
			table := newTable()
			table.update("p", c.before)
			for _, why := range c.dials {
				table.beginDial("p", why)
			}
			table.update("p", append(c.before, c.added))
			for _, why := range c.dials {
				table.endDial("p", why)
			}
			table.update("p", []conn{c.added})
			require.Equal(t, c.want, table.origins("p"))
			require.Equal(t, !c.want.Has(Inbound|Other), table.mayClose("p", "new"))
			table.update("p", nil)
			require.Empty(t, table.peers)
		})
	}
}

var epoch = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func newRedial() *redial {
	return &redial{Delays: Delays{Min: time.Second, Max: 30 * time.Second, Spare: 10 * time.Minute}, int64N: rand.New(rand.NewPCG(1, 2)).Int64N}
}

// untilDial returns how long r waits before it dials.
func untilDial(r *redial, n need, from time.Time) time.Duration {
	now := from
	for next := r.disconnected(n, now); !next.dial && now.Sub(from) < time.Hour; next = r.disconnected(n, now) {
		now = next.wake
	}
	return now.Sub(from)
}

func TestDelayGrowsWithJitterWithinItsBounds(t *testing.T) {
	for _, c := range []struct {
		lost bool
		need need
		most time.Duration
	}{{true, needed, 30 * time.Second}, {false, optional, 30 * time.Second}, {false, needed, shortageBackoff}} {
		r, now := newRedial(), epoch
		require.Zero(t, untilDial(r, c.need, now))
		for tries := 1; tries < 100; tries++ {
			if c.lost {
				r.connected(now)
			} else {
				r.failed(c.need, now)
			}
			delay, most := untilDial(r, c.need, now), min(time.Second<<min(tries, 10), c.most)
			require.LessOrEqual(t, delay, most)
			require.GreaterOrEqual(t, delay, most/2)
			now = now.Add(delay)
		}
	}
}

func TestPeerThatKeepsClosingIsSparedUntilItIsNeeded(t *testing.T) {
	r, now := newRedial(), epoch
	var delay time.Duration
	for range 8 {
		r.connected(now)
		now = now.Add(time.Minute)
		delay = untilDial(r, optional, now)
		now = now.Add(delay)
	}
	require.GreaterOrEqual(t, delay, r.Spare/2)

	r.connected(now)
	now = now.Add(time.Minute)
	now = r.disconnected(optional, now).wake
	require.True(t, r.disconnected(optional, now).Spared)
	require.True(t, r.disconnected(needed, now).dial)
}

func TestPausedPeerGetsOnlyItsFirstAttempt(t *testing.T) {
	r := newRedial()
	require.Zero(t, untilDial(r, paused, epoch))
	r.failed(paused, epoch)
	require.GreaterOrEqual(t, untilDial(r, paused, epoch), time.Hour)
}
