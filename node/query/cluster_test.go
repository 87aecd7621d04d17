package query

// This file runs services on real replicas over simulated QUIC, in virtual time.

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

const latency = 10 * time.Millisecond

type cluster struct {
	t     *testing.T
	nodes []*member

	mu     sync.Mutex
	rng    *rand.Rand
	loss   float64         // the share of packets that is dropped
	killed map[string]bool // IP addresses that neither send nor receive
}

type member struct {
	*Service
	id peer.ID
	ip string
}

// newCluster starts n members, named n0 and so on, and returns when n0 knows them all. Even ones have the tag half=even. Each is
// connected to the two before it, so n0 must dial most of them.
func newCluster(t *testing.T, n int, seed uint64, cfg Config) *cluster {
	c := &cluster{t: t, rng: rand.New(rand.NewPCG(seed, 0)), killed: map[string]bool{}}
	sim := quicnet.New(t, c.delay)
	for i := range n {
		m := c.start(sim, i, cfg)
		for j, other := range c.nodes {
			m.host.Peerstore().AddAddrs(other.id, other.host.Addrs(), peerstore.PermanentAddrTTL)
			other.host.Peerstore().AddAddrs(m.id, m.host.Addrs(), peerstore.PermanentAddrTTL)
			if j >= i-2 {
				require.NoError(t, m.host.Connect(t.Context(), peer.AddrInfo{ID: other.id}))
			}
		}
		c.nodes = append(c.nodes, m)
	}
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		targets, err := c.nodes[0].targets(t.Context(), Options{Tags: map[string]string{"test": "yes"}})
		require.NoError(t, err)
		if len(targets) == n {
			return c
		}
		require.Less(t, time.Since(start), 5*time.Minute, "the members did not meet")
	}
}

func (c *cluster) start(sim *quicnet.Network, i int, cfg Config) *member {
	t, ip := c.t, fmt.Sprintf("1.0.0.%d", i+1)
	h := sim.Host(ip, 0, libp2p.UDPBlackHoleSuccessCounter(nil))
	ctx, cancel := context.WithCancel(context.Background())
	ps, err := pubsub.NewGossipSub(ctx, h)
	require.NoError(t, err)
	rc := replica.DefaultConfig("test")
	rc.Open = true
	rc.FirstSync = 0
	rc.Description = replica.Description{Name: fmt.Sprint("n", i), Tags: map[string]string{"test": "yes", "half": []string{"even", "odd"}[i%2]}}
	r, err := replica.New(h, ps, rc)
	require.NoError(t, err)
	s, err := New(r, cfg)
	require.NoError(t, err)
	var running sync.WaitGroup
	running.Go(func() { _ = r.Run(ctx) })
	running.Go(func() { s.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		h.Close()
		running.Wait()
	})
	<-r.Ready()
	return &member{s, h.ID(), ip}
}

func (c *cluster) delay(p *simnet.Packet) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	from, to := quicnet.Ends(p)
	if c.killed[from.String()] || c.killed[to.String()] || c.rng.Float64() < c.loss {
		return quicnet.Lost
	}
	return latency
}

// kill makes a member fall silent, like a machine that loses power, or brings it back.
func (c *cluster) kill(m *member, killed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.killed[m.ip] = killed
}

func (c *cluster) lose(share float64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.loss = share
}

func (c *cluster) respond(i int, name string, f Responder) {
	_, err := c.nodes[i].Respond(name, f)
	require.NoError(c.t, err)
}

// query asks from n0 and returns the outcomes by member name. It fails if a member has two.
func (c *cluster) query(name string, payload []byte, o Options) map[string]Answer {
	all := map[string]Answer{}
	for a, err := range c.nodes[0].Query(c.t.Context(), name, payload, o) {
		require.NoError(c.t, err)
		require.NotContains(c.t, all, a.Name)
		all[a.Name] = a
	}
	return all
}

// after returns a responder that echoes the payload after d.
func after(d time.Duration) Responder {
	return func(ctx context.Context, r Request) ([]byte, error) {
		select {
		case <-time.After(d):
			return r.Payload, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
