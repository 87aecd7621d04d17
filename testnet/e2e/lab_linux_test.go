package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// labPort is the port of profiles lan and wan, the same on all hosts.
const labPort = 4747

// labNet is a testnet whose node nX runs on host X-1 of a lab, for tests that need more than loopback.
type labNet struct {
	testNet
	lab   *lab.Lab
	flags func(host int) []string
}

// newLab creates a lab with public hosts, and one host behind each NAT. It skips the test if labs are unavailable.
func newLab(t testing.TB, public int, nats ...lab.NAT) *lab.Lab {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a network lab")
	}
	if err := lab.Available(); err != nil {
		need.Missing(t, "%v", err)
	}
	l, err := lab.New(public)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	for _, nat := range nats {
		_, err := l.AddNAT(nat, 1)
		if errors.Is(err, lab.ErrUnavailable) {
			need.Missing(t, "%v", err)
		}
		require.NoError(t, err)
	}
	return l
}

// upLab starts a node with these flags on each host, and waits until all agree.
func upLab(t testing.TB, hosts *lab.Lab, flags func(host int) []string) labNet {
	t.Helper()
	n := startLab(t, hosts, flags)
	n.agree(n.within(2 * time.Minute))
	return n
}

// openNodeOn returns a function that starts a node on a host. The hosts have public addresses, so the node accepts anyone, unless
// it has the flag --open=false.
func openNodeOn(hosts *lab.Lab, host int) func(*exec.Cmd) error {
	return nodeOn(hosts, host, "P2PNODE_NETWORK_OPEN=true")
}

// nodeOn returns a function that starts a node on a host, with one more environment variable.
func nodeOn(hosts *lab.Lab, host int, variable string) func(*exec.Cmd) error {
	return func(cmd *exec.Cmd) error {
		cmd.Env = append(cmd.Environ(), variable)
		return hosts.Start(host, cmd)
	}
}

// planLab prepares a node for each host.
func planLab(t testing.TB, hosts *lab.Lab) (testNet, testnet.Plan) {
	t.Helper()
	o := real(t)
	t.Cleanup(func() { require.NoError(t, hosts.Close()) }) // before Down, which would wait for all to leave
	l, err := o.Layout()
	require.NoError(t, err)
	p, err := l.Prepare(t.Context(), hosts.Hosts())
	require.NoError(t, err)
	return testNet{t, o, l}, p
}

// startLab starts a node with these flags on each host, and waits until all are ready.
func startLab(t testing.TB, hosts *lab.Lab, flags func(host int) []string) labNet {
	t.Helper()
	planned, p := planLab(t, hosts)
	n := labNet{planned, hosts, flags}
	t.Cleanup(func() {
		if t.Failed() {
			n.dump()
		}
	})
	n.start(n.within(2*time.Minute), p)
	return n
}

// upLAN starts a node with the default profile on each of the given number of public hosts.
func upLAN(t testing.TB, hosts int) labNet {
	t.Helper()
	return upLANOf(t, node.ProfileLAN, hosts)
}

func upLANOf(t testing.TB, profile string, hosts int) labNet {
	t.Helper()
	return upLab(t, newLab(t, hosts), func(int) []string { return []string{"--profile", profile} })
}

// start starts all nodes: the first one, then the others, which join through it.
func (n labNet) start(ctx context.Context, p testnet.Plan) {
	n.t.Helper()
	require.NoError(n.t, n.run(ctx, p, 0))
	var g errgroup.Group
	for i := range p.Nodes[1:] {
		g.Go(func() error { return n.run(ctx, p, i+1) })
	}
	require.NoError(n.t, g.Wait())
	require.NoError(n.t, n.l.Save(p))
}

// run starts node i and waits until it is ready. All other nodes bootstrap from the first.
func (n labNet) run(ctx context.Context, p testnet.Plan, i int) error {
	c, err := n.spawn(p, i)
	if err != nil {
		return err
	}
	p.Nodes[i].ID, err = c.Ready(ctx)
	return err
}

func (n labNet) spawn(p testnet.Plan, i int) (*testnet.Child, error) {
	var bootstrap []string
	if i > 0 {
		bootstrap = n.addrs(p, 0)
	}
	onHost := openNodeOn(n.lab, i)
	if slices.Contains(n.flags(i), node.ProfileLAN) { // those tests are about a trusted network
		onHost = nodeOn(n.lab, i, "P2PNODE_NETWORK_SECRET=the nodes of one lab")
	}
	return n.l.SpawnBy(onHost, p.Nodes[i], bootstrap, n.flags(i)...)
}

// addrs returns the QUIC and TCP addresses of node i.
func (n labNet) addrs(p testnet.Plan, i int) []string { return labAddrs(n.lab.Addr(i), p.Nodes[i].ID) }

func labAddrs(ip netip.Addr, id string) (addrs []string) {
	for _, transport := range []string{"udp/%d/quic-v1", "tcp/%d"} {
		addrs = append(addrs, fmt.Sprintf("/ip4/%s/"+transport+"/p2p/%s", ip, labPort, id))
	}
	return addrs
}
