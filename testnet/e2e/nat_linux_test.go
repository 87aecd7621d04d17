package e2e

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/host/autonat"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// In these tests, n2 and n3 are each behind a NAT, and know the public relay n1. n1 does not hold the topic main, so it
// cannot forward their state on that topic.

func upBehind(t *testing.T, left, right lab.NAT) labNet {
	t.Helper()
	return upIn(t, newLab(t, 1, left, right))
}

func upIn(t *testing.T, hosts *lab.Lab) labNet {
	t.Helper()
	return startLab(t, hosts, apart(t, hosts))
}

// apart adds latency between n2 and n3, and returns the flags of each node.
func apart(t *testing.T, hosts *lab.Lab, listen ...string) func(host int) []string {
	t.Helper()
	for i := 1; i <= 2; i++ {
		require.NoError(t, hosts.Delay(i, 50*time.Millisecond)) // a round trip between the two takes 200 ms
	}
	return func(host int) []string {
		flags := []string{"--profile", "wan"}
		if host == 0 {
			flags = append(flags, "--relay-service", "--topic", "lobby")
		}
		for _, addr := range listen {
			flags = append(flags, "--listen", addr)
		}
		return flags
	}
}

func TestNodesBehindConeNATsConnectDirectly(t *testing.T) {
	t.Parallel()
	for transport, listen := range map[string]string{
		"tcp":     fmt.Sprintf("/ip4/0.0.0.0/tcp/%d", labPort),
		"quic-v1": fmt.Sprintf("/ip4/0.0.0.0/udp/%d/quic-v1", labPort),
	} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			hosts := newLab(t, 1, lab.Cone, lab.Cone)
			planned, p := planLab(t, hosts)
			n := labNet{planned, hosts, apart(t, hosts, listen)}
			require.NoError(t, n.run(n.within(soon), p, 0))
			require.NoError(t, n.run(n.within(soon), p, 1))
			require.NoError(t, n.l.Save(p))
			n.becomes(n.within(soon), "n2", "n1", "alive") // so that any unnamed peer is n3
			n3, err := n.spawn(p, 2)                       // start watching n2 before its first contact with n3
			require.NoError(t, err)
			var relayed, direct time.Time
			n.poll(n.within(soon), "n2 and n3 to be connected directly", func() (any, bool) {
				paths := append(n.paths("n2", "n3"), n.paths("n2", "")...) // its name may come later
				if relayed.IsZero() && slices.Contains(paths, "relay "+transport) {
					relayed = time.Now()
				}
				direct = time.Now()
				return paths, slices.Contains(paths, "direct "+transport)
			})
			if !relayed.IsZero() {
				t.Logf("direct %v after the first relayed contact", direct.Sub(relayed))
			}
			_, err = n3.Ready(n.within(soon))
			require.NoError(t, err)
			n.exchange()
		})
	}
}

// A node that is configured as unreachable requests a relay reservation immediately. Otherwise it must first detect
// that it is unreachable.
func TestNodeBehindANATGetsARelayReservation(t *testing.T) {
	t.Parallel()
	for _, relay := range []string{"only", "auto"} {
		t.Run(relay, func(t *testing.T) {
			t.Parallel()
			hosts := newLab(t, 1, lab.Cone)
			planned, p := planLab(t, hosts)
			n := labNet{planned, hosts, func(host int) []string {
				return [][]string{{"--profile", "wan", "--relay-service"}, {"--profile", "wan", "--relay", relay}}[host]
			}}
			require.NoError(t, n.run(n.within(soon), p, 0))
			require.NoError(t, n.l.Save(p))
			began := time.Now()
			_, err := n.spawn(p, 1)
			require.NoError(t, err)
			n.poll(n.within(soon), "n2 to have a place", func() (any, bool) {
				info, err := n.client("n2").Node(t.Context())
				return []any{info.Addrs, err}, slices.ContainsFunc(info.Addrs, func(a string) bool { return strings.Contains(a, "/p2p-circuit") })
			})
			t.Logf("others reach it through the relay %v after its start", time.Since(began))
		})
	}
}

// Nodes use AutoNAT v2, but a libp2p program with the default options supports only v1.
func TestRelayServesAutoNATv1ToOtherPrograms(t *testing.T) {
	t.Parallel()
	const public, hidden = 1, 2
	hosts := newLab(t, 2, lab.Cone)
	planned, p := planLab(t, hosts)
	n := labNet{planned, hosts, func(int) []string { return []string{"--profile", "wan", "--relay-service"} }}
	require.NoError(t, n.run(n.within(soon), p, 0))
	relay, err := peer.Decode(p.Nodes[0].ID)
	require.NoError(t, err)
	at := func(ip netip.Addr) []multiaddr.Multiaddr {
		return []multiaddr.Multiaddr{multiaddr.StringCast(fmt.Sprintf("/ip4/%s/udp/%d/quic-v1", ip, labPort))}
	}
	ask := func(host int) error {
		h, err := libp2p.New(libp2p.NoListenAddrs)
		require.NoError(t, err)
		defer h.Close()
		// QUIC dials from its listening socket, which stays in the namespace where it was created.
		require.NoError(t, hosts.Do(host, func() { err = h.Network().Listen(at(netip.IPv4Unspecified())...) }))
		require.NoError(t, err)
		require.NoError(t, h.Connect(n.within(soon), peer.AddrInfo{ID: relay, Addrs: at(hosts.Addr(0))}))
		told := func() []multiaddr.Multiaddr { return at(hosts.Addr(host)) }
		return autonat.NewAutoNATClient(h, told, nil).DialBack(n.within(soon), relay)
	}
	require.NoError(t, ask(public))
	err = ask(hidden)
	require.True(t, autonat.IsDialError(err), "%v", err)
}

// P2PNODE_TEST_RELAYED sets the duration. A relay with libp2p's default limits would close the connection after 2m.
func TestNodesBehindSymmetricNATsStayRelayed(t *testing.T) {
	t.Parallel()
	lasts, err := time.ParseDuration(cmp.Or(os.Getenv("P2PNODE_TEST_RELAYED"), "5s"))
	require.NoError(t, err)
	n := upBehind(t, lab.Symmetric, lab.Symmetric)
	n.staysRelayed(lasts)
	showsNAT := func() bool { return strings.Contains(n.cli("n2", "members"), "("+n.lab.Addr(2).String()+")") }
	require.Eventually(t, showsNAT, soon, time.Second, "n2 has no connection from which it could learn the address of n3's NAT")
}

func TestRelayedNodesRetryConnectingDirectly(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 1, lab.Cone, lab.Cone)
	require.NoError(t, hosts.Partition([]int{1}, []int{2}))
	n := upIn(t, hosts)
	n.staysRelayed(20 * time.Second) // by now the first hole punches have failed
	require.NoError(t, hosts.Partition())
	n.poll(n.within(soon), "n2 and n3 to be connected directly", func() (any, bool) {
		paths := n.paths("n2", "n3")
		return paths, slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path, "direct") })
	})
	n.exchange()
}

// staysRelayed requires that, for the duration lasts, n2 and n3 are connected only through the relay and receive each
// other's writes.
func (n labNet) staysRelayed(lasts time.Duration) {
	n.t.Helper()
	n.exchange()
	for end := time.After(lasts); ; {
		paths := n.paths("n2", "n3")
		require.Len(n.t, paths, 1)
		require.Contains(n.t, paths[0], "relay")
		select {
		case <-end:
			n.exchange()
			return
		case <-time.After(pollEvery):
		}
	}
}

// Hole punching cannot reach n3, so a direct connection means that n3 dialled the port that n2's gateway forwards.
func TestNodeGetsAPortMappingFromItsGateway(t *testing.T) {
	t.Parallel()
	n := upBehind(t, lab.UPnP, lab.Symmetric)
	began := time.Now()
	n.poll(n.within(soon), "n3 to be connected directly to n2", func() (any, bool) {
		paths := n.paths("n3", "n2")
		return paths, slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path, "direct") })
	})
	t.Logf("direct %v after both were up", time.Since(began))
	n.exchange()
}

// libp2p considers an address once four peers have observed it, and the node advertises it once one of them has dialled
// it back. That node refuses newcomers, but not the dial-backs of AutoNAT and netcheck, which come from new peer IDs.
func TestManuallyForwardedPortIsDetected(t *testing.T) {
	t.Parallel()
	const behind = 4
	hosts := newLab(t, behind, lab.Forwarded)
	at := func(ip netip.Addr) string { return fmt.Sprintf("/ip4/%s/udp/%d/quic-v1", ip, labPort) }
	n := upLab(t, hosts, func(host int) []string {
		return []string{"--profile", "wan", "--listen", at(netip.IPv4Unspecified()), fmt.Sprint("--open=", host != behind)}
	})
	n.poll(n.within(soon), "n5 to tell its router's address", func() (any, bool) {
		info, err := n.client("n5").Node(t.Context())
		return []any{info.Addrs, err}, slices.ContainsFunc(info.Addrs, func(a string) bool { return strings.HasPrefix(a, at(hosts.Addr(behind))) })
	})
	check, err := n.client("n5").Netcheck(n.within(soon), "")
	require.NoError(t, err)
	require.NotEmpty(t, check.Witnesses)
	for _, peer := range check.Witnesses {
		require.Len(t, peer.Dials, 1)
		require.Empty(t, peer.Dials[0].Why)
	}
	require.NotContains(t, n.cli("n5", "status"), "refused")
}

// While all nodes write, the gateway gets a new address and loses its mappings, as many home gateways do every night.
func TestNodeStaysAMemberWhenItsNATChangesAddress(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 2, lab.Cone, lab.Cone)
	n := upLab(t, hosts, func(host int) []string {
		flags := []string{"--profile", "wan"}
		if host == 0 {
			flags = append(flags, "--relay-service")
		}
		return flags
	})
	writers := newWriters(hosts.Hosts())
	written := n.startWriting(writers, n.names(), 8*time.Second)
	moved := time.Now()
	require.NoError(t, hosts.SetAddr(2, netip.MustParseAddr("11.0.99.99")))
	n.never(n.wakes(n.names("n3"), "n3", moved.Add(8*time.Second)), "dead", moved)
	require.NoError(t, written())
	n.agree(n.within(soon))
	n.kept(writers)
}

// The QUIC connection to the relay survives the change, so no peer reports the new address unless the node asks.
func TestHolePunchingUsesTheNewAddressOfANAT(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 1, lab.Cone, lab.Cone)
	n := startLab(t, hosts, apart(t, hosts, fmt.Sprintf("/ip4/0.0.0.0/udp/%d/quic-v1", labPort)))
	n.poll(n.within(soon), "a direct connection", func() (any, bool) {
		paths := n.paths("n3", "n2")
		return paths, slices.Contains(paths, "direct quic-v1")
	})
	require.NoError(t, hosts.SetAddr(1, netip.MustParseAddr("11.0.99.99")))
	n.poll(n.within(3*soon), "a direct connection at the new address", func() (any, bool) {
		peers, err := n.client("n3").Peers(t.Context())
		return peers, err == nil && slices.ContainsFunc(peers, func(p api.Peer) bool {
			return p.Name == "n2" && p.Path == "direct" && strings.HasPrefix(p.Addr, "/ip4/11.0.99.99/")
		})
	})
	n.exchange()
}

func TestNodeUsesTCPIfUDPIsBlocked(t *testing.T) {
	t.Parallel()
	n := upBehind(t, lab.Blocked, lab.Cone)
	n.exchange()
	require.Equal(t, []string{"direct tcp"}, n.paths("n2", "n1"))
}

// exchange makes n2 and n3 each write a key, and waits until the other has it.
func (n labNet) exchange() {
	n.t.Helper()
	now := fmt.Sprint(time.Now())
	n.set("n2", "app/of-n2", now)
	n.set("n3", "app/of-n3", now)
	n.sees(n.within(soon), "n3", "app/of-n2", now)
	n.sees(n.within(soon), "n2", "app/of-n3", now)
}

// paths describes the connections from one node to another, such as "direct tcp" or "relay quic-v1".
func (n testNet) paths(name, other string) (paths []string) {
	n.t.Helper()
	peers, err := n.client(name).Peers(context.Background())
	require.NoError(n.t, err)
	for _, p := range peers {
		if p.Name == other {
			paths = append(paths, p.Path+" "+p.Transport)
		}
	}
	return paths
}
