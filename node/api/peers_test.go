package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// fakeLinks fakes the connect, disconnect and ping operations of a fakeNode.
type fakeLinks struct {
	dialled  []peer.AddrInfo
	refuses  error       // returned by every Connect
	pongs    []node.Pong // replies to successive pings; further pings get none
	connects func(id peer.ID)
	answers  func(context.Context, peer.ID) time.Duration // if set, the round trip of every ping
}

func (f *fakeLinks) Connect(_ context.Context, info peer.AddrInfo) error {
	f.dialled = append(f.dialled, info)
	if f.refuses == nil && f.connects != nil {
		f.connects(info.ID)
	}
	return f.refuses
}

func (f *fakeLinks) Disconnect(id peer.ID) (bool, error) { return id == testPeer(2), nil }

func (f *fakeLinks) Ping(ctx context.Context, id peer.ID) (node.Pong, error) {
	if f.answers != nil {
		return node.Pong{RTT: f.answers(ctx, id)}, nil
	}
	if len(f.pongs) == 0 {
		return node.Pong{}, errors.New("stream reset")
	}
	p := f.pongs[0]
	f.pongs = f.pongs[1:]
	return p, nil
}

// linked returns a fakeNode whose Connect adds the peer to its list of connected peers.
func linked() *fakeNode {
	n := newFakeNode()
	n.connects = func(id peer.ID) {
		n.peers = append(n.peers, node.Peer{ID: id, Name: "n2", Direction: "out", Transport: "tcp", Addr: multiaddr.StringCast("/ip4/203.0.113.7/tcp/4747")})
	}
	return n
}

func TestConnectTakesAnAddressOrAMember(t *testing.T) {
	t.Parallel()
	n := linked()
	s := serve(t, n)
	p, err := s.client.Connect(t.Context(), "/ip4/203.0.113.7/tcp/4747/p2p/"+testPeer(7).String())
	require.NoError(t, err)
	require.Equal(t, testPeer(7).String(), p.ID)
	_, err = s.client.Connect(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, []peer.AddrInfo{
		{ID: testPeer(7), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/203.0.113.7/tcp/4747")}}, {ID: testPeer(2)},
	}, n.dialled)

	for addr, code := range map[string]string{
		"/ip4/203.0.113.7/tcp/4747": "missing-peer-id",
		"/ip4/203.0.113.7":          "unusable-multiaddr",
		"nobody":                    node.CodeUnknownMember,
		"n1":                        node.CodeBadPeerID, // the node itself
	} {
		_, err := s.client.Connect(t.Context(), addr)
		require.Equal(t, code, codeOf(t, err), addr)
		require.NotContains(t, err.Error(), "bootstrap")
	}
}

func TestConnectExplainsTheFailureOfEachAddress(t *testing.T) {
	t.Parallel()
	n := linked()
	refused := node.NewError(node.CodePeerUnreachable, nil, "X can't be reached", "")
	refused.Lines = []string{"/ip4/203.0.113.7/tcp/4747: connection refused", "/ip4/203.0.113.7/udp/4747/quic-v1: no answer in 5 s"}
	n.refuses = refused
	s := serve(t, n)
	_, err := s.client.Connect(t.Context(), "n2")
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, node.CodePeerUnreachable, e.Code)
	require.Equal(t, http.StatusGatewayTimeout, e.Status)
	require.Equal(t, refused.Lines, e.Lines)
	for _, err := range s.client.Ping(t.Context(), "n2", 1) {
		require.Equal(t, node.CodePeerUnreachable, codeOf(t, err), "before the stream begins")
	}
}

func TestDisconnectReturnsThePeerID(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	n.peers = []node.Peer{{ID: testPeer(9)}} // connected, but not a member
	s := serve(t, n)
	id, err := s.client.Disconnect(t.Context(), "n2")
	require.NoError(t, err)
	require.Equal(t, testPeer(2).String(), id)
	stranger := testPeer(9).String()
	_, err = s.client.Disconnect(t.Context(), stranger[len(stranger)-6:])
	require.Equal(t, node.CodeNotFound, codeOf(t, err))
	require.ErrorContains(t, err, stranger)
}

func TestPingReportsThePathOfEachReply(t *testing.T) {
	t.Parallel()
	n := linked()
	relay := multiaddr.StringCast("/ip4/198.51.100.1/tcp/4747/p2p/" + testPeer(8).String() + "/p2p-circuit")
	direct := multiaddr.StringCast("/ip4/203.0.113.7/udp/4747/quic-v1")
	n.pongs = []node.Pong{
		{RTT: 61 * time.Millisecond, Transport: "tcp", Addr: relay, Relay: testPeer(8)},
		{RTT: 11 * time.Millisecond, Transport: "quic-v1", Addr: direct},
	}
	s := serve(t, n)
	var pongs []Pong
	for p, err := range s.client.Ping(t.Context(), "n2", 3) {
		require.NoError(t, err)
		pongs = append(pongs, p)
	}
	id := testPeer(2).String()
	require.Equal(t, []Pong{
		{ID: id, Name: "n2", Number: 1, Path: "relay", Relay: testPeer(8).String(), Transport: "tcp", Addr: relay.String(), Seconds: 0.061},
		{ID: id, Name: "n2", Number: 2, Path: "direct", Transport: "quic-v1", Addr: direct.String(), Seconds: 0.011},
		{ID: id, Name: "n2", Number: 3, Error: "stream reset"},
	}, pongs)
}

func TestPeersSayHowTheTreesUseEachConnection(t *testing.T) {
	t.Parallel()
	n := newFakeNode()
	n.peers = []node.Peer{{ID: testPeer(2)}, {ID: testPeer(3), Shortcut: true}, {ID: testPeer(4), Avoided: true}}
	s, err := New(n, tokenConfig(t))
	require.NoError(t, err)
	token := createOn(t, s, `{"name":"app","scope":"read"}`)

	var page Page[map[string]any]
	require.NoError(t, json.Unmarshal([]byte(callWithToken(t.Context(), handlerOf(s), token, "GET /v1/peers?no_ping=true", "").body), &page))
	got := map[any][2]any{}
	for _, p := range page.Items {
		got[p["id"]] = [2]any{p["shortcut"], p["avoided"]}
	}
	require.Equal(t, map[any][2]any{
		testPeer(2).String(): {false, false}, testPeer(3).String(): {true, false}, testPeer(4).String(): {false, true},
	}, got)
}
