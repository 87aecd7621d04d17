package node

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func statuses(checks []Check) map[string]string {
	all := map[string]string{}
	for _, c := range checks {
		all[c.Name] = c.Status
	}
	return all
}

func TestNodeIsReadyAfterSyncAndStaysReadyWithoutPeers(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	require.Equal(t, map[string]string{"started": "ok", "identity": "ok", "storage": "ok", "sync": "ok"}, statuses(a.Readiness(t.Context())))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	require.NoError(t, b.Replica().AwaitSync(deadline(t)), "it may have gone on without")
	require.Equal(t, map[string]string{"started": "ok", "identity": "ok", "storage": "ok", "sync": "ok"}, statuses(b.Readiness(t.Context())))
	b.awaitStatus(t, a.Info().ID, "alive")
	health := statuses(b.Health(t.Context()))
	require.Equal(t, map[string]string{
		"identity": "ok", "storage": "ok", "sync": "ok", "clock": "ok", "membership": "ok", "bootstrap": "ok",
	}, health)

	require.NoError(t, a.stop())
	b.awaitStatus(t, a.Info().ID, "left")
	require.Eventually(t, func() bool { return len(b.host.Network().Peers()) == 0 }, time.Minute, 5*time.Millisecond)
	require.Equal(t, "ok", statuses(b.Readiness(t.Context()))["sync"], "it has what the network had")
}

func TestANodeThatHasStoppedIsNotReady(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	require.NoError(t, a.stop())
	require.Equal(t, map[string]string{"started": "fail"}, statuses(a.Readiness(t.Context())))
	require.Equal(t, map[string]string{"started": "fail"}, statuses(a.Health(t.Context())))
}

func TestHealthChecksTheIdentityFileOnDisk(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	file := a.cfg.IdentityPath()
	identity := func() Check { return a.Health(t.Context())[0] }
	require.Equal(t, "key readable, mode 0600", identity().Detail)

	require.NoError(t, os.Chmod(file, 0o644))
	require.Equal(t, CheckFail, identity().Status)
	require.Contains(t, identity().Detail, "can be read by other users")
	require.Contains(t, identity().Hint, "chmod 600")

	require.NoError(t, os.Remove(file))
	require.Equal(t, CheckFail, identity().Status)
	require.Contains(t, identity().Detail, "is missing")
	_, err := makeIdentity(file, testseed.Reader(t))
	require.NoError(t, err)
	require.Equal(t, CheckFail, identity().Status)
	require.Contains(t, identity().Detail, "different key")
}

func TestReachabilityIsDerivedFromAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	for status, addrs := range map[string][]string{
		reachPublic:  {"/ip4/192.168.1.2/tcp/4747", "/ip4/8.8.8.8/udp/4747/quic-v1"},
		reachPrivate: {"/ip4/127.0.0.1/tcp/4747", "/ip4/8.8.8.8/tcp/1/p2p/12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C/p2p-circuit"},
	} {
		all := make([]multiaddr.Multiaddr, len(addrs))
		for i, s := range addrs {
			all[i] = multiaddr.StringCast(s)
		}
		require.Equal(t, status, reachStatus(all))
	}
}

func TestMembersPublishTheirAddressesAndProtocolVersion(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	var told Reach
	require.Eventually(t, func() bool { // a publishes its addresses shortly after it starts
		reach, err := b.Reach(deadline(t))
		told = reach[a.Info().ID]
		return err == nil && told.Protocol > 0
	}, time.Minute, 5*time.Millisecond)
	require.Equal(t, reachPrivate, told.Status)
	require.Equal(t, 1, told.Protocol)
	require.Contains(t, told.Addrs, a.Info().Listen[0])
}

func TestHealthWarnsOfAFunctionThatIgnoresItsTimeout(t *testing.T) {
	t.Parallel()
	onLoopback(t, func(t *testing.T, net *loopback) {
		release := make(chan struct{})
		stuck := func(context.Context, string, string) (string, error) { <-release; return "", nil }
		work := &WorkOptions{Funcs: map[string]WorkFunc{"fetch": {Item: stuck, Timeout: time.Millisecond}}}
		n := net.startWith(DefaultConfig(ProfileLocal), Options{Work: work})
		_, err := n.topics.All()[0].Pool.Submit(t.Context(), nonce.Job{
			Kind: "exec", Payload: nonce.Program{Name: "fetch", Verify: 1}.Payload(), Items: []string{"a"}, Stop: nonce.All,
		})
		require.NoError(t, err)
		warns := func() bool {
			return slices.ContainsFunc(n.Health(t.Context()), func(c Check) bool {
				return c.Status == CheckWarn && strings.Contains(c.Detail, "of the function fetch")
			})
		}
		require.Eventually(t, warns, time.Minute, 50*time.Millisecond)
		close(release)
		require.Eventually(t, func() bool { return !warns() }, time.Minute, 50*time.Millisecond)
	})
}
