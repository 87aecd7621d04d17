package readers

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

type conn struct {
	network.Conn
	ip      string
	streams int
}

func (c *conn) RemotePeer() peer.ID { return peer.ID(c.ip) }
func (c *conn) RemoteMultiaddr() multiaddr.Multiaddr {
	return multiaddr.StringCast("/ip4/" + c.ip + "/tcp/1")
}
func (c *conn) GetStreams() []network.Stream { return make([]network.Stream, c.streams) }

func TestSlotsAreBoundedInAllAndForEachPublicSubnet(t *testing.T) {
	p := New(100, 1<<20, noHolder{})
	fill := func(subnet string) int {
		for i := range 200 {
			p.Add(&conn{ip: fmt.Sprint(subnet, i)}, true)
		}
		return p.Len()
	}
	require.Equal(t, maxPerSubnet, fill("11.0.0."))
	_, refusal := p.Add(&conn{ip: "11.0.0.250"}, true)
	require.Same(t, LimitSubnet, refusal)
	require.Equal(t, 100, fill("10.0.0."))
	_, refusal = p.Add(&conn{ip: "10.0.0.250"}, true)
	require.Same(t, LimitReaders, refusal)
}

func TestLimitIsReportedForAWhileUnlessNoReadersAreWanted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(1, 1<<20, noHolder{})
		require.False(t, p.NoteReached(LimitStreams))
		require.True(t, p.NoteReached(LimitSubnet))
		require.Equal(t, []*Limit{LimitSubnet}, p.Reached())
		time.Sleep(reachedFor)
		require.Empty(t, p.Reached())
		require.False(t, New(0, 1<<20, noHolder{}).NoteReached(LimitReaders))
	})
}

// sink is a stream that accepts all writes.
type sink struct {
	network.Stream
	conn *conn
}

func (s sink) Conn() network.Conn          { return s.conn }
func (s sink) Write(b []byte) (int, error) { return len(b), nil }
func (s sink) Close() error                { return nil }

func TestCircuitsAreBoundedForEachMemberAndPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate = 8 << 20
		p, reader := New(1, rate, noHolder{}), &conn{ip: "10.0.0.1"}
		p.Add(reader, true)
		connect := func(member peer.ID) (network.Stream, *Limit) {
			return p.AddCircuit(&Hop{Stream: sink{conn: reader}, Target: member})
		}
		var last network.Stream
		for range maxCircuits {
			last, _ = connect("a")
			require.NotNil(t, last)
		}
		_, refusal := connect("a")
		require.Same(t, LimitCircuits, refusal)
		_, refusal = connect("b")
		require.Nil(t, refusal)
		require.NoError(t, last.Close())
		last, refusal = connect("a")
		require.Nil(t, refusal)

		send := func() time.Duration {
			start := time.Now()
			for range 2 * rate / 2048 {
				last.Write(make([]byte, 2048))
			}
			return time.Since(start).Round(time.Millisecond)
		}
		require.Equal(t, time.Second, send(), "half of it is the burst")
		p.Remove(func(*Slot) bool { return true }) // as after a grant
		require.Zero(t, send())
	})
}

func TestRumorsUseSevenEighthsOfTheRateAndSyncsTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, size, seconds = 8 << 20, 128, 20
		p := New(1, rate, noHolder{})
		ctx, stop := context.WithCancel(t.Context())
		fetched := make(chan int)
		go func() {
			total := 0
			for p.AwaitFrame(ctx, 64<<10) == nil {
				total += 64 << 10
			}
			fetched <- total
		}()
		for range seconds * 16 {
			for range rate / 8 * 7 / 16 / size {
				require.True(t, p.AllowRumor(size))
			}
			time.Sleep(time.Second / 16)
		}
		stop()
		require.InEpsilon(t, rate+seconds*rate/8, <-fetched, 0.05, "the burst, and an eighth")
		require.True(t, p.AllowRumor(rate/2))
		require.False(t, p.AllowRumor(rate/2))
	})
}

func TestEachConnectionOfAReaderHasItsOwnSlot(t *testing.T) {
	p := New(2, 1<<20, noHolder{})
	tabs := []*conn{{ip: "10.0.0.1"}, {ip: "10.0.0.1"}, {ip: "10.0.0.1"}}
	for i, tab := range tabs {
		_, refusal := p.Add(tab, true)
		require.Equal(t, i < 2, refusal == nil)
	}
	require.Len(t, p.Remove(func(s *Slot) bool { return s.Conn == tabs[1] }), 1)
	require.NotNil(t, p.Slot(tabs[0]))
	require.True(t, p.Has(tabs[1].RemotePeer()))
	require.Equal(t, 1, p.Len())
}

func TestStreamsAndWorkAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := New(1, 1<<20, noHolder{}), &conn{ip: "10.0.0.1"}
		p.Add(c, true)
		for range 2 * streamRate {
			require.True(t, p.AllowStream(c))
		}
		require.False(t, p.AllowStream(c))

		start := time.Now()
		for range 3 {
			require.NoError(t, p.Work(t.Context(), func() time.Duration { return time.Second }))
		}
		require.Equal(t, 2*workShare*time.Second, time.Since(start))

		require.True(t, p.AllowStream(c))
		c.streams = maxStreams + 1
		require.False(t, p.AllowStream(c))
	})
}

type noHolder struct{}

func (noHolder) Hold(peer.ID)    {}
func (noHolder) Release(peer.ID) {}
