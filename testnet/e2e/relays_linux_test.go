package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

// warns waits until the node reports a problem with this code.
func (n testNet) warns(name, code string) {
	n.t.Helper()
	n.until(n.within(soon), name, code, func(s api.Status) bool { return strings.Contains(fmt.Sprint(s.Problems), code) })
}

// connects waits until the node has a "direct" or a "relay" connection to the other.
func (n testNet) connects(name, other, path string) {
	n.t.Helper()
	n.poll(n.within(soon), "a connection of the kind "+path, func() (any, bool) {
		paths := n.paths(name, other)
		return paths, slices.ContainsFunc(paths, func(p string) bool { return strings.HasPrefix(p, path) })
	})
}

func TestRelayWorksWithoutKnowingItsPublicAddress(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, 1, lab.Forwarded, lab.Symmetric, lab.Symmetric))
	relay := n.start(t, 1, nil, "--relay-service")
	n.connects(n.start(t, 2, n.addresses(1)), n.start(t, 3, n.addresses(1)), "relay")
	require.Contains(t, n.cli(relay, "health", "--json"), "--announce-add")
}

func TestRelayBehindANATTakesAReservation(t *testing.T) {
	t.Parallel()
	n := newFaultNet(t, newLab(t, 1, lab.Cone))
	n.start(t, 0, nil, "--relay-service")
	hidden := n.placed(t, n.start(t, 1, n.addresses(0), "--relay-service"))
	n.warns(hidden, "relay-unusable")
}

func TestNodesBehindOneNATConnectDirectly(t *testing.T) {
	t.Parallel()
	for name, listen := range map[string]string{"tcp": "/ip4/0.0.0.0/tcp/4747", "quic": "/ip4/0.0.0.0/udp/4747/quic-v1"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hosts := newLab(t, 1)
			_, err := hosts.AddNAT(lab.Symmetric, 2)
			require.NoError(t, err)
			n := newFaultNet(t, hosts)
			relay := n.start(t, 0, nil, "--relay-service", "--listen", listen)
			left, right := n.start(t, 1, n.addresses(0), "--listen", listen), n.start(t, 2, n.addresses(0), "--listen", listen)
			n.connects(left, right, "direct")
			require.NotContains(t, n.cli(left, "id", "--addrs"), "192.168.")
			n.kill(relay)
			n.set(left, "color", "teal")
			n.sees(n.within(soon), right, "color", "teal")
		})
	}
}
