package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// closed is a private network of real processes, whose first node is an authority.
type closed struct {
	*replicas
	t        *testing.T
	clients  []*api.Client
	children []*testnet.Child
	listen   func(testnet.PlannedNode) []string // returns a node's listen flags
}

func newClosed(t *testing.T, n int, listen func(testnet.PlannedNode) []string) *closed {
	t.Helper()
	c := &closed{replicas: newReplicas(t, n), t: t, children: make([]*testnet.Child, n), listen: listen}
	for i, p := range c.p.Nodes {
		id, err := peer.Decode(p.ID)
		require.NoError(t, err)
		require.NoError(t, node.MakeStore(c.l.Home(p.Name), id)) // as init does
		client, err := api.NewClient("unix:" + c.l.Socket(p.Name))
		require.NoError(t, err)
		t.Cleanup(client.Close)
		c.clients = append(c.clients, client)
		c.run(i, 0)
	}
	c.eventually(time.Minute, "the authority has its list", func(ctx context.Context) bool {
		list, err := c.clients[0].Access(ctx)
		return err == nil && list.Held
	})
	for i := 1; i < n; i++ {
		c.change(0, api.AccessChange{Do: "grant", Peer: c.p.Nodes[i].ID})
	}
	c.agree(c.clients...)
	return c
}

// run starts node i, configured with the node at index authority as its authority.
func (c *closed) run(i, authority int) {
	c.t.Helper()
	p := c.p.Nodes[i]
	flags := append(c.listen(p), "--profile", "local", "--authority", c.p.Nodes[authority].ID)
	var others []string
	for j, other := range c.p.Nodes {
		if j != i {
			others = append(others, c.listen(other)[1]+"/p2p/"+other.ID)
		}
	}
	var err error
	c.children[i], err = c.l.SpawnBy((*exec.Cmd).Start, p, others, flags...)
	require.NoError(c.t, err)
}

func (c *closed) restart(i, authority int) {
	c.t.Helper()
	require.NoError(c.t, syscall.Kill(c.children[i].Process.PID, syscall.SIGTERM))
	require.Eventually(c.t, c.children[i].Ended, soon, pollEvery)
	c.run(i, authority)
	c.ready(c.clients[i])
}

func (c *closed) change(i int, change api.AccessChange) {
	c.t.Helper()
	done, err := c.clients[i].ChangeAccess(c.t.Context(), change)
	require.NoError(c.t, err)
	require.True(c.t, done.Changed)
}

// eventually polls until wanted returns true, and returns how long that took.
func (c *closed) eventually(limit time.Duration, what string, wanted func(ctx context.Context) bool) time.Duration {
	c.t.Helper()
	began := time.Now()
	require.Eventually(c.t, func() bool { return wanted(c.t.Context()) }, limit, 20*time.Millisecond, what)
	return time.Since(began)
}

// agree waits until these nodes see exactly each other as members and have the same state.
func (c *closed) agree(clients ...*api.Client) {
	c.t.Helper()
	c.eventually(time.Minute, "they agree", func(ctx context.Context) bool {
		var digests []string
		for _, client := range clients {
			s, err := client.Status(ctx)
			if err != nil || s.Members.Alive != len(clients) {
				return false
			}
			for _, topic := range s.Topics {
				digests = append(digests, topic.Topic+topic.Digest)
			}
		}
		slices.Sort(digests)
		return len(slices.Compact(digests)) == 2
	})
}

// cutOff reports whether no other node is connected to node i or lists it as a member.
func (c *closed) cutOff(ctx context.Context, i int) bool {
	id := c.p.Nodes[i].ID
	for j, client := range c.clients {
		peers, err := client.Peers(ctx)
		members, memberErr := client.Members(ctx, api.MemberFilter{})
		if err != nil || memberErr != nil {
			return false
		}
		if j == i && len(peers) > 0 || j != i && (slices.ContainsFunc(peers, func(p api.Peer) bool { return p.ID == id }) ||
			slices.ContainsFunc(members, func(m api.Member) bool { return m.ID == id })) {
			return false
		}
	}
	return true
}

func overTCP(p testnet.PlannedNode) []string  { return []string{"--listen", p.TCPAddress()} }
func overQUIC(p testnet.PlannedNode) []string { return []string{"--listen", p.Address()} }

// TestARevokedNodeIsCutOffAndComesBackWithANewGrant in package replica asserts the limit of five seconds, in virtual time.
func TestRevokedNodeIsCutOff(t *testing.T) {
	t.Parallel()
	for transport, listen := range map[string]func(testnet.PlannedNode) []string{"TCP": overTCP, "QUIC": overQUIC} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			c := newClosed(t, 4, listen)
			const last = 3
			c.change(0, api.AccessChange{Do: "revoke", Peer: c.p.Nodes[last].ID})
			took := c.eventually(soon, "it is cut off", func(ctx context.Context) bool { return c.cutOff(ctx, last) })
			t.Logf("cut off everywhere after %s", took)
			c.agree(c.clients[:last]...)
			took = c.eventually(time.Minute, "it is told why", func(ctx context.Context) bool {
				s, err := c.clients[last].Status(ctx)
				return err == nil && slices.ContainsFunc(s.Problems, func(p api.Problem) bool { return p.Code == node.CodeNotAdmitted })
			})
			t.Logf("told why after %s more", took)
			c.change(0, api.AccessChange{Do: "grant", Peer: c.p.Nodes[last].ID})
			c.agree(c.clients...)
		})
	}
}

func TestAuthorityIsReplacedUnderLoadWithoutLosingAnUpdate(t *testing.T) {
	t.Parallel()
	c := newClosed(t, 10, func(p testnet.PlannedNode) []string { return append(overTCP(p), overQUIC(p)...) })
	c.change(0, api.AccessChange{Do: "grant", Peer: c.p.Nodes[1].ID, Authority: true})
	c.eventually(time.Minute, "the next authority has the whole list", func(ctx context.Context) bool {
		own, err := c.clients[1].WithTopic("members").List(ctx, api.ListOptions{Owner: c.p.Nodes[1].ID, Prefix: "access/member/"})
		return err == nil && len(own) == len(c.clients)
	})

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var writing sync.WaitGroup
	written := make([]int, len(c.clients)) // acknowledged writes per node, which must never be lost
	for i := 1; i < len(c.clients); i++ {
		writing.Go(func() {
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for ctx.Err() == nil {
				<-tick.C
				key := fmt.Sprintf("load/%d/%d", i, written[i])
				if _, err := c.clients[i].Set(ctx, key, []byte("x"), api.WriteOptions{}); err == nil { // it fails while the node restarts
					written[i]++
				}
			}
		})
	}
	for i := 1; i < len(c.clients); i++ {
		c.restart(i, 1)
	}
	c.eventually(time.Minute, "all but the old authority name the new one", func(ctx context.Context) bool {
		s, err := c.clients[1].Status(ctx)
		want := []api.Trust{{Authority: c.p.Nodes[1].ID, Members: len(c.clients) - 1}, {Authority: c.p.Nodes[0].ID, Members: 1}}
		return err == nil && slices.Equal(s.Network.Trust, want)
	})
	c.change(1, api.AccessChange{Do: "revoke", Peer: c.p.Nodes[0].ID})
	// This takes seconds, but allow more: each poll makes two requests to ten nodes, while nine of them write to one
	// disk.
	c.eventually(time.Minute, "the old authority is cut off", func(ctx context.Context) bool { return c.cutOff(ctx, 0) })
	stop()
	writing.Wait()
	c.agree(c.clients[1:]...)
	for _, client := range c.clients[1:] {
		all, err := client.List(t.Context(), api.ListOptions{Prefix: "load/"})
		require.NoError(t, err)
		held := map[string]bool{}
		for _, v := range all {
			held[v.Key] = true
		}
		for i := 1; i < len(written); i++ {
			require.NotZero(t, written[i])
			for k := range written[i] {
				require.True(t, held[fmt.Sprintf("load/%d/%d", i, k)], "update %d of n%d", k, i+1)
			}
		}
	}
	t.Logf("updates confirmed and found everywhere: %d", written)
}
