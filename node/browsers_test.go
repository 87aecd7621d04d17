package node

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	webrtc "github.com/libp2p/go-libp2p/p2p/transport/webrtc"
	"github.com/libp2p/go-libp2p/p2p/transport/websocket"
	webtransport "github.com/libp2p/go-libp2p/p2p/transport/webtransport"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

var browserAddrs = map[string]string{
	"ws":            "/ip4/127.0.0.1/tcp/0/ws",
	"wss":           "/ip4/127.0.0.1/tcp/0/wss",
	"webtransport":  "/ip4/127.0.0.1/udp/0/quic-v1/webtransport",
	"webrtc-direct": "/ip4/127.0.0.1/udp/0/webrtc-direct",
}

// startForBrowsers starts a node that listens on listen too. It returns the node, its address on that transport, and a client.
func startForBrowsers(t *testing.T, cfg Config, listen string) (*running, peer.AddrInfo, host.Host) {
	t.Helper()
	server := httptest.NewTLSServer(nil) // only for its certificate, which is valid for 127.0.0.1
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	require.NoError(t, err)
	both := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	file := filepath.Join(t.TempDir(), "wss.pem")
	require.NoError(t, os.WriteFile(file, both, 0o600))
	cfg.Network.TLSCert, cfg.Network.TLSKey = file, file
	cfg.Network.Listen = append(cfg.Network.Listen, listen)
	n := start(t, cfg)

	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	client, err := libp2p.New(libp2p.Identity(testseed.Key(t)),
		libp2p.NoListenAddrs, libp2p.DisableMetrics(), libp2p.Transport(webtransport.New), libp2p.Transport(webrtc.New),
		libp2p.Transport(websocket.New, websocket.WithTLSClientConfig(&tls.Config{RootCAs: roots})))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	target := peer.AddrInfo{ID: n.Info().ID, Addrs: multiaddr.FilterAddrs(n.host.Addrs(), addrs.ForBrowsers)}
	require.Len(t, target.Addrs, 1)
	return n, target, client
}

func redial(t *testing.T, client host.Host, target peer.AddrInfo) error {
	client.Network().(*swarm.Swarm).Backoff().Clear(target.ID)
	return client.Connect(t.Context(), target)
}

// greeted reports whether the node serves the client one of its protocols.
func greeted(t *testing.T, client host.Host, target peer.AddrInfo) bool {
	if redial(t, client, target) != nil {
		return false
	}
	s, err := client.NewStream(t.Context(), target.ID, dialback.Protocol("test"))
	if err != nil {
		return false
	}
	defer s.Close()
	n, _ := s.Read(make([]byte, 1))
	return n > 0
}

func TestAdmissionAppliesToBrowserTransports(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts each node twice")
	}
	for name, listen := range browserAddrs {
		t.Run(name, func(t *testing.T) {
			cfg := localConfig(t, "n")
			first := start(t, cfg)
			cfg.Network.Authorities = []string{first.Info().ID.String()}
			require.NoError(t, first.stop())
			_, target, client := startForBrowsers(t, cfg, listen)
			var closed atomic.Bool
			client.Network().Notify(&network.NotifyBundle{DisconnectedF: func(network.Network, network.Conn) { closed.Store(true) }})
			var served bool
			require.Eventually(t, func() bool {
				served = greeted(t, client, target)
				return served || closed.Load()
			}, 2*time.Minute, 20*time.Millisecond)
			require.False(t, served)
		})
	}
}

func TestBrowserTransportsAcceptClients(t *testing.T) {
	t.Parallel()
	for name, listen := range browserAddrs {
		t.Run(name, func(t *testing.T) {
			n, target, client := startForBrowsers(t, localConfig(t, "n"), listen)
			want := addrrank.BrowserTransport(multiaddr.StringCast(listen))
			require.Eventually(t, func() bool {
				return greeted(t, client, target) && slices.ContainsFunc(n.host.Network().ConnsToPeer(client.ID()), func(c network.Conn) bool {
					return addrs.Transport(c.RemoteMultiaddr()) == want
				})
			}, time.Minute, 20*time.Millisecond)
		})
	}
}

func TestResourceLimitsApplyToBrowserTransports(t *testing.T) {
	t.Parallel()
	for name, listen := range browserAddrs {
		t.Run(name, func(t *testing.T) {
			n, target, client := startForBrowsers(t, localConfig(t, "n"), listen)
			for { // use up the inbound connections
				scope, err := n.host.Network().ResourceManager().OpenConnection(network.DirInbound, false, multiaddr.StringCast("/ip4/127.0.0.1/tcp/1"))
				if err != nil {
					break
				}
				defer scope.Done()
			}
			before := n.refused.Connections.Load()
			require.Eventually(t, func() bool {
				go func() { _ = redial(t, client, target) }() // a refused WebRTC dial only times out
				return n.refused.Connections.Load() > before
			}, time.Minute, 100*time.Millisecond)
			require.Empty(t, n.host.Network().ConnsToPeer(client.ID()))
		})
	}
}

func TestBrowserTransportsAreOffByDefault(t *testing.T) {
	t.Parallel()
	for _, profile := range []string{ProfileLocal, ProfileLAN, ProfileWAN} {
		require.False(t, slices.ContainsFunc(addrs.MustParse(DefaultConfig(profile).Network.Listen), addrs.ForBrowsers), profile)
	}
	transports := start(t, localConfig(t, "n")).host.Network().(*swarm.Swarm)
	for _, listen := range browserAddrs {
		require.Nil(t, transports.TransportForListening(multiaddr.StringCast(listen)), listen)
	}
}

func TestAnnouncedBrowserAddressesGetTheirCertificateHashes(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "n")
	cfg.Network.Listen = append(cfg.Network.Listen, browserAddrs["webrtc-direct"])
	cfg.Network.Announce = []string{"/ip4/127.0.0.1/udp/4747/webrtc-direct"}
	announced := start(t, cfg).host.Addrs()
	require.Len(t, announced, 1)
	require.Contains(t, announced[0].String(), cfg.Network.Announce[0]+"/certhash/")
}

func TestBrowserSettingsAreValidated(t *testing.T) {
	t.Parallel()
	const ip = "/ip4/127.0.0.1"
	for _, c := range []struct {
		listen, announce []string
		cert, fault      string
	}{
		{listen: []string{ip + "/tcp/1", ip + "/tcp/2/ws"}, announce: []string{"/dns4/example.org/tcp/443/wss", "/dns4/example.org/tcp/443/tls/ws"}},
		{listen: []string{ip + "/udp/1/quic-v1", ip + "/udp/1/quic-v1/webtransport", ip + "/udp/1/webrtc-direct"}},
		{listen: []string{ip + "/tcp/1/wss"}, fault: "needs a certificate"},
		{listen: []string{ip + "/tcp/1/tls/ws"}, fault: "needs a certificate"},
		{listen: []string{ip + "/tcp/1/wss"}, cert: "cert.pem", fault: "must be set together with network.tls_cert"},
		{listen: []string{ip + "/tcp/1", ip + "/tcp/1/ws"}, fault: "needs a TCP port of its own"},
		{listen: []string{ip + "/udp/1/ws"}, fault: "for browsers also"},
		{listen: []string{"/ws"}, fault: "for browsers also"},
		{listen: []string{"/ip4/0.0.0.0/tcp/1/ws"}, fault: "must be a loopback address"},
		{listen: []string{ip + "/tcp/1"}, announce: []string{ip + "/udp/1/webrtc-direct"}, fault: "needs a /webrtc-direct address in network.listen"},
	} {
		cfg := localConfig(t, "n")
		cfg.Network.Listen, cfg.Network.Announce, cfg.Network.TLSCert = c.listen, c.announce, c.cert
		if c.fault == "" {
			require.NoError(t, cfg.Validate())
		} else {
			require.ErrorContains(t, cfg.Validate(), c.fault)
		}
	}

	cfg := localConfig(t, "n")
	cfg.Network.Listen, cfg.Network.TLSCert, cfg.Network.TLSKey = []string{browserAddrs["wss"]}, "missing.pem", "missing.pem"
	_, err := New(cfg, Options{})
	require.ErrorContains(t, err, "can't load the certificate for /wss")
}

func TestAddressesForBrowsersFollowAOneToOneNAT(t *testing.T) {
	t.Parallel()
	detected := addrs.MustParse([]string{
		"/ip4/10.0.0.5/tcp/4747", "/ip4/10.0.0.5/tcp/4748/ws", "/ip4/10.0.0.5/udp/4747/webrtc-direct",
		"/ip4/127.0.0.1/tcp/4749/ws", "/ip6/fd00::5/tcp/4750/ws",
	})
	const outside = "/ip4/11.0.0.1/tcp/4747"
	const ws, webRTC = "/ip4/11.0.0.1/tcp/4748/ws", "/ip4/11.0.0.1/udp/4747/webrtc-direct"
	for name, c := range map[string]struct{ advertised, want []string }{
		"the same port":     {[]string{outside}, []string{ws, webRTC}},
		"another port":      {[]string{"/ip4/11.0.0.1/tcp/14747"}, nil},
		"no public address": {[]string{"/ip4/10.0.0.5/tcp/4747"}, nil},
		"a reverse proxy":   {[]string{outside, "/dns4/example.org/tcp/443/wss"}, []string{webRTC}},
	} {
		got := forwardedForBrowsers(addrs.MustParse(c.advertised), detected)
		require.ElementsMatch(t, addrs.MustParse(c.want), got, name)
	}
}
