package e2e

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node/api"
)

// These tests check failure detection with real processes on separate hosts.

func TestSilentHostIsSuspectThenDead(t *testing.T) {
	t.Parallel()
	n := upLAN(t, 5)
	others := n.names("n4")
	silent := time.Now()
	require.NoError(t, n.lab.Silence(3))
	seen := n.everywhere(n.within(soon), others, "n4", "dead", is("dead"))
	n.measured("suspect", seen.delays("suspect", silent))
	n.measured("dead", seen.delays("dead", silent))
	for _, m := range seen {
		require.True(t, has("suspect", silent)(m), tale(m))
	}
	// The silenced node suspects the others in turn. Once the link is restored, they form one network again.
	n.everywhere(n.within(soon), []string{"n4"}, "n1", "suspect", has("suspect", silent))
	require.NoError(t, n.lab.Restore(3))
	n.agree(n.within(soon))
}

// lossEnv sets the duration of packet loss in TestNetworkAgreesAfterTenPercentPacketLoss. The default is 15s.
const lossEnv = "P2PNODE_TEST_LOSS"

// TestPacketLossCausesNoFalseDeath in package replica asserts in virtual time that no member is declared dead.
func TestNetworkAgreesAfterTenPercentPacketLoss(t *testing.T) {
	t.Parallel()
	lossy := 15 * time.Second
	if text := os.Getenv(lossEnv); text != "" {
		var err error
		lossy, err = time.ParseDuration(text)
		require.NoError(t, err)
	}
	n := upLAN(t, 8)
	began := time.Now()
	for i := range n.lab.Hosts() {
		require.NoError(t, n.lab.Loss(i, 0.1))
	}
	<-time.After(lossy)
	for i := range n.lab.Hosts() {
		require.NoError(t, n.lab.Restore(i))
	}
	suspicions, deaths := 0, 0
	for _, name := range n.names() {
		told := n.tellsOfOthers(n.within(soon), name)
		deaths += len(told.delays("dead", began))
		suspicions += len(told.delays("suspect", began))
	}
	t.Logf("%d suspicions and %d deaths among 8 nodes in %v", suspicions, deaths, lossy)
	n.agree(n.within(soon))
}

// The host's address changes while its node runs and all nodes write. TestANewAddressIsAdvertisedWithinFifteenSeconds
// in package node asserts how soon others learn the address, in virtual time.
func TestNodeStaysAMemberWhenItsAddressChanges(t *testing.T) {
	t.Parallel()
	n := upLAN(t, 5)
	others := n.names("n3")
	writers := newWriters(n.lab.Hosts())
	written := n.startWriting(writers, n.names(), 8*time.Second)
	moved := time.Now()
	require.NoError(t, n.lab.SetAddr(2, netip.MustParseAddr("11.0.99.99")))
	told := n.follows("n3", others, moved)
	n.wakes(others, "n3", told)
	require.NoError(t, written())
	n.agree(n.within(soon))
	n.kept(writers)
}

func TestHostsThatSwapAddressesKeepTheirIdentities(t *testing.T) {
	t.Parallel()
	n := upLAN(t, 5)
	p, err := n.l.Load()
	require.NoError(t, err)
	a, b := n.lab.Addr(1), n.lab.Addr(2)
	swapped := time.Now()
	require.NoError(t, n.lab.SetAddr(1, b))
	require.NoError(t, n.lab.SetAddr(2, a))
	n.follows("n2", n.names("n2"), swapped)
	told := n.follows("n3", n.names("n3"), swapped)
	for _, pn := range p.Nodes[1:3] {
		seen := n.wakes(n.names(pn.Name), pn.Name, told)
		n.never(seen, "dead", swapped)
		for observer, m := range seen {
			require.Equal(t, pn.ID, m.ID, observer)
		}
		n.set(pn.Name, "app/swapped/"+pn.Name, "yes")
	}
	n.agree(n.within(soon))
}

// follows waits until every observer has a node.addrs of member with its host's current address, and returns that time.
func (n labNet) follows(member string, observers []string, since time.Time) time.Time {
	n.t.Helper()
	ctx := n.within(soon)
	p, host, err := n.l.Find(member)
	require.NoError(n.t, err)
	took := make([]time.Duration, len(observers))
	var g errgroup.Group
	for i, observer := range observers {
		c := n.client(observer).WithTopic("members")
		g.Go(func() error {
			for e, err := range c.WatchState(ctx, api.WatchOptions{Prefix: "node.addrs", Initial: true}) {
				if err != nil {
					return fmt.Errorf("%s: %w", observer, err)
				}
				if e.Kind == api.EventPut && e.Value.Owner == p.Nodes[host].ID && names(e.Value.Value, n.lab.Addr(host)) {
					took[i] = time.Since(since)
					return nil
				}
			}
			return fmt.Errorf("%s is not told where %s is now: %w", observer, member, ctx.Err())
		})
	}
	require.NoError(n.t, g.Wait())
	slices.Sort(took)
	n.measured("told where "+member+" is", took)
	return time.Now()
}

// names reports whether a signed peer record has an address with the given IP.
func names(signed []byte, ip netip.Addr) bool {
	_, untyped, err := record.ConsumeEnvelope(signed, peer.PeerRecordEnvelopeDomain)
	if err != nil {
		return false
	}
	return slices.ContainsFunc(untyped.(*peer.PeerRecord).Addrs, func(addr multiaddr.Multiaddr) bool {
		text, err := addr.ValueForProtocol(multiaddr.P_IP4)
		return err == nil && text == ip.String()
	})
}
