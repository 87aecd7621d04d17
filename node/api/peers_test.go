package api_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// hangingUp returns the multiaddr of a TCP port that closes every connection at once.
func hangingUp(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			conn.Close()
		}
	}()
	return fmt.Sprint("/ip4/127.0.0.1/tcp/", l.Addr().(*net.TCPAddr).Port)
}

func TestConnectTakesAnAddressOrAMember(t *testing.T) {
	t.Parallel()
	s, n2 := serve(t, labNode(t, "n1")), labNode(t, "n2")
	id := n2.Info().ID.String()
	p, err := s.client.Connect(t.Context(), n2.Addrs()[0])
	require.NoError(t, err)
	require.Equal(t, id, p.ID)
	await(t, "n2 is a member", func() bool { return memberNamed(t, s.node, "n2").ID != "" })
	p, err = s.client.Connect(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, id, p.ID)
	peers, err := s.client.Peers(t.Context())
	require.NoError(t, err)
	require.Len(t, peers, 1)
	await(t, "the connection has its reasons", func() bool {
		peers, err := s.client.Peers(t.Context())
		return err == nil && slices.Contains(peers[0].Why, "beats")
	})
	require.Equal(t, id, firstItems(t, 1, s.client.Ping(t.Context(), "n2", 1))[0].ID)

	for addr, code := range map[string]string{
		hangingUp(t):     node.CodePeerUnreachable,
		"/ip4/127.0.0.1": "unusable-multiaddr",
		"nobody":         node.CodeUnknownMember,
		"n1":             node.CodeBadPeerID, // the node itself
	} {
		_, err := s.client.Connect(t.Context(), addr)
		require.Equal(t, code, codeOf(t, err), addr)
		require.NotContains(t, err.Error(), "bootstrap")
	}
}

func TestConnectExplainsTheFailureOfEachAddress(t *testing.T) {
	t.Parallel()
	s, addr, id := serve(t, labNode(t, "n1")), hangingUp(t), testPeer(2).String()
	_, err := s.client.Connect(t.Context(), addr+"/p2p/"+id)
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, node.CodePeerUnreachable, e.Code)
	require.Equal(t, http.StatusGatewayTimeout, e.Status)
	require.Len(t, e.Lines, 1)
	require.Contains(t, e.Lines[0], addr)
	require.Equal(t, node.CodePeerUnreachable, s.raw("POST", "/v1/peers/"+id+"/ping", "").problem(t).Code, "before the stream begins")
}

func TestDisconnectReturnsThePeerID(t *testing.T) {
	t.Parallel()
	s := serve(t, labNode(t, "n1"))
	n2 := joinedNode(t, s.node, "n2")
	id, err := s.client.Disconnect(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, n2.Info().ID.String(), id)
	stranger := testPeer(9).String()
	_, err = s.client.Disconnect(t.Context(), stranger)
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	require.ErrorContains(t, err, stranger)
}

func TestPingReportsThePathOfEachReply(t *testing.T) {
	t.Parallel()
	relay := multiaddr.StringCast("/ip4/198.51.100.1/tcp/4747/p2p/" + testPeer(8).String() + "/p2p-circuit")
	direct := multiaddr.StringCast("/ip4/203.0.113.7/udp/4747/quic-v1")
	replies := []node.Pong{
		{RTT: 61 * time.Millisecond, Transport: "tcp", Addr: relay, Relay: testPeer(8)},
		{RTT: 11 * time.Millisecond, Transport: "quic-v1", Addr: direct},
	}
	ping := func(context.Context, peer.ID) (reply node.Pong, err error) {
		if len(replies) == 0 {
			return reply, errors.New("stream reset")
		}
		reply, replies = replies[0], replies[1:]
		return reply, nil
	}
	synctest.Test(t, func(t *testing.T) {
		pongs, id := whitebox.Pongs(t.Context(), ping, testPeer(2), "n2", 3).(iter.Seq2[Pong, error]), testPeer(2).String()
		require.Equal(t, []Pong{
			{ID: id, Name: "n2", Number: 1, Path: "relay", Relay: testPeer(8).String(), Transport: "tcp", Addr: relay.String(), Seconds: 0.061},
			{ID: id, Name: "n2", Number: 2, Path: "direct", Transport: "quic-v1", Addr: direct.String(), Seconds: 0.011},
			{ID: id, Name: "n2", Number: 3, Error: "stream reset"},
		}, firstItems(t, 4, pongs))
	})
}

func TestPeersSayHowTheTreesUseEachConnection(t *testing.T) {
	t.Parallel()
	connected := []node.Peer{
		{ID: testPeer(2), Direction: "in"}, {ID: testPeer(3), Direction: "in", Shortcut: true}, {ID: testPeer(4), Direction: "in", Avoided: true},
	}
	page, _ := onWire[Page[map[string]any]](t, "GET /v1/peers", internals(t, idleNode).PeerPage(t.Context(), nil, connected, true))
	got := map[any][2]any{}
	for _, p := range page.Items {
		got[p["id"]] = [2]any{p["shortcut"], p["avoided"]}
	}
	require.Equal(t, map[any][2]any{
		testPeer(2).String(): {false, false}, testPeer(3).String(): {true, false}, testPeer(4).String(): {false, true},
	}, got)
}
