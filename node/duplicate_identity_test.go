package node

import (
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// cloneOf is the configuration of a node that has the key of another, and that node's address as its bootstrap peer.
func cloneOf(t *testing.T, head Config, address string) Config {
	t.Helper()
	cfg := localConfig(t, "clone")
	cfg.Network.Bootstrap = []string{address}
	key, err := os.ReadFile(head.IdentityPath())
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(cfg.DataDir, 0o700))
	require.NoError(t, os.WriteFile(cfg.IdentityPath(), key, 0o600))
	return cfg
}

func TestACloneOfTheBootstrapNodeReportsAConflict(t *testing.T) {
	t.Parallel()
	for name, listen := range map[string]string{"TCP": "/ip4/127.0.0.1/tcp/0", "QUIC": "/ip4/127.0.0.1/udp/0/quic-v1"} {
		t.Run(name, func(t *testing.T) {
			cfg := localConfig(t, "head")
			cfg.Network.Listen = []string{listen}
			head := start(t, cfg)
			clone, err := New(cloneOf(t, cfg, head.address()), Options{keySource: testseed.Reader(t)})
			require.NoError(t, err)
			err = clone.Run(deadline(t))
			requireCode(t, err, CodeIdentityConflict, ExitConflict)
			require.ErrorContains(t, err, head.Info().Listen[0].String())

			identity, err := head.Replica().Identity(deadline(t))
			require.NoError(t, err)
			require.NotNil(t, identity.CopiedAt)
			_, err = head.topic(t).Set(deadline(t), "color", []byte("teal"), replica.WriteOptions{})
			require.NoError(t, err)
		})
	}
}

func TestACloneThatStartsBeforeTheBootstrapNodeStopsWriting(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "head")
	cfg.Network.Listen = []string{ownAddress(t)}
	head := start(t, cfg)
	require.NoError(t, head.stop())
	clone := start(t, cloneOf(t, cfg, head.address()))
	start(t, cfg)
	require.Eventually(t, func() bool { return statuses(clone.Readiness(t.Context()))["identity"] == CheckFail }, time.Minute, 20*time.Millisecond)
	_, err := clone.topic(t).Set(deadline(t), "color", []byte("teal"), replica.WriteOptions{})
	require.ErrorIs(t, err, replica.ErrIdentityConflict)
}

// forwardPort forwards a new loopback port to a TCP address, as a NAT would, and returns the address of that port.
func forwardPort(t *testing.T, to string) string {
	t.Helper()
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			if out, err := manet.Dial(multiaddr.StringCast(to)); err == nil {
				go func() { io.Copy(out, in); out.Close() }()
				io.Copy(in, out)
			}
			in.Close()
		}
	}()
	return fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", listener.Addr().(*net.TCPAddr).Port)
}

func TestANodeWhoseBootstrapAddressLeadsToItselfReportsNothing(t *testing.T) {
	t.Parallel()
	listen := ownAddress(t)
	forwarded := forwardPort(t, listen)
	for name, address := range map[string]string{
		"its listen address": listen, "a forwarded port": forwarded, "a name": strings.Replace(forwarded, "ip4/127.0.0.1", "dns4/localhost", 1),
	} {
		t.Run(name, func(t *testing.T) {
			cfg := localConfig(t, "head")
			key, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
			require.NoError(t, err)
			id, err := peer.IDFromPrivateKey(key)
			require.NoError(t, err)
			cfg.Network.Listen, cfg.Network.Bootstrap = []string{listen}, []string{address + "/p2p/" + id.String()}
			n, err := New(cfg, Options{keySource: testseed.Reader(t)})
			require.NoError(t, err)
			own := map[string]bool{}
			clone, settled := n.identityGuard().FindClone(deadline(t), own)
			require.Nil(t, clone)
			require.True(t, settled)
			require.Len(t, own, 1)
			require.NoError(t, n.Close())

			status, err := start(t, cfg).Status(deadline(t))
			require.NoError(t, err)
			require.Empty(t, status.Problems)
		})
	}
}
