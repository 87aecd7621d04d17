package api

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
)

const (
	// dialTimeout bounds the dial of all addresses of a peer. Each takes at most 5 s, and some start with a delay.
	dialTimeout = 15 * time.Second
	// pingPause is the interval between pings, and pongTimeout the limit for a reply. A long relayed path takes about 1
	// s.
	pingPause   = time.Second
	pongTimeout = 5 * time.Second
)

// Pong is the result of one ping: a reply, or the reason why there was none.
type Pong struct {
	ID        string  `json:"id"`
	Name      string  `json:"name"`
	Number    int     `json:"number"`                    // sequence number of the ping, counted from 1
	Path      string  `json:"path" enum:",direct,relay"` // "": no reply
	Relay     string  `json:"relay"`                     // peer ID of the relay; "" if direct
	Transport string  `json:"transport"`                 // tcp or quic-v1; if relayed, the transport to the relay
	Addr      string  `json:"addr"`                      // remote multiaddr of the connection
	Seconds   float64 `json:"rtt_seconds"`
	Error     string  `json:"error,omitempty"` // why there was no reply
}

// peerAddress is the address of a peer.
type peerAddress struct {
	Addr string `json:"addr" maxLength:"1024" doc:"HOST[:PORT], a multiaddr, or a member's peer ID, name or unique ID suffix to use its advertised addresses"`
}

func (s *Server) registerPeers(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/peers", "peers", "List the connected peers, sorted by ID"), s.listPeers)
	route(api, operation(api, http.MethodPost, "/v1/peers", "peer-connect", "Connect to a peer, ignoring any dial backoff"), s.connect)
	route(api, operation(api, http.MethodDelete, "/v1/peers/{id}", "peer-disconnect",
		"Close the connections to a peer; the node may reconnect automatically"), s.disconnect)
	registerStream(api, operation(api, http.MethodPost, "/v1/peers/{id}/ping", "peer-ping", "Ping a peer and report the path of each reply"),
		map[string]any{eventPong: Pong{}}, s.ping)
}

type peersInput struct {
	NoPing bool `query:"no_ping" doc:"do not ping the peers; rtt_seconds is then null unless it was measured in the last 15 s"`
}

func (s *Server) listPeers(ctx context.Context, in *peersInput) (*output[Page[Peer]], error) {
	return &output[Page[Peer]]{s.peerPage(ctx, s.node.Ping, s.node.Peers(), in)}, nil
}

// pingFunc is node.Node.Ping.
type pingFunc func(context.Context, peer.ID) (node.Pong, error)

// peerPage lists the connected peers with their round trips.
func (s *Server) peerPage(ctx context.Context, ping pingFunc, connected []node.Peer, in *peersInput) Page[Peer] {
	if !in.NoPing {
		s.pingPeers(ctx, ping, connected)
	}
	s.roundTrips.fill(connected, time.Now())
	peers := list(connected, peerOf)
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(a.ID, b.ID) })
	return Page[Peer]{Items: peers}
}

type connectInput struct{ Body peerAddress }

func (s *Server) connect(ctx context.Context, in *connectInput) (*output[Peer], error) {
	info, err := s.locatePeer(ctx, in.Body.Addr)
	if err != nil {
		return nil, err
	}
	connect := s.node.Connect
	if len(info.Addrs) > 0 { // the user has given an address, and not a member
		connect = func(ctx context.Context, info peer.AddrInfo) error { return s.node.ConnectAt(ctx, in.Body.Addr, info) }
	}
	p, err := s.connected(ctx, info, connect)
	if err != nil {
		return nil, err
	}
	return &output[Peer]{p}, nil
}

// connected connects to a peer and returns a description of the connection.
func (s *Server) connected(ctx context.Context, info peer.AddrInfo, connect func(context.Context, peer.AddrInfo) error) (Peer, error) {
	if info.ID == s.node.Info().ID {
		return Peer{}, itself()
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if err := connect(ctx, info); err != nil {
		return Peer{}, s.fail(err, "")
	}
	for _, p := range s.node.Peers() {
		if p.ID == info.ID {
			return peerOf(p), nil
		}
	}
	return Peer{}, problem(node.CodePeerUnreachable, fmt.Sprintf("%s closed the connection immediately", info.ID),
		"it may be at its connection limit, or may not admit this node")
}

func itself() *Error {
	return problem(node.CodeBadPeerID, "the peer is this node itself", "p2pnode members")
}

func (s *Server) disconnect(ctx context.Context, in *memberInput) (*output[peerAddress], error) {
	id, err := s.resolvePeer(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	was, err := s.node.Disconnect(id)
	switch {
	case err != nil:
		return nil, s.fail(err, "")
	case !was:
		return nil, problem(node.CodeNotFound, fmt.Sprintf("%s is not connected", id), "p2pnode peers")
	}
	return &output[peerAddress]{peerAddress{Addr: "/p2p/" + id.String()}}, nil
}

// resolvePeer is like resolve, but also finds connected non-members.
func (s *Server) resolvePeer(ctx context.Context, who string) (peer.ID, error) {
	return s.resolveAmong(ctx, who, func() ([]peer.ID, error) {
		return list(s.node.Peers(), func(p node.Peer) peer.ID { return p.ID }), nil
	})
}

// locatePeer is resolvePeer that also accepts an address. A single word is never dialled, since it is more likely a mistyped name.
func (s *Server) locatePeer(ctx context.Context, who string) (info peer.AddrInfo, err error) {
	info.ID, err = s.resolvePeer(ctx, who)
	isAddress := strings.ContainsAny(who, "/:.") || who == "localhost"
	if e, ok := errors.AsType[*Error](err); !ok || e.Code == node.CodeAmbiguousPeer || !isAddress {
		return info, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if info, err = s.node.PeerAt(ctx, who); err != nil {
		return info, s.fail(err, "")
	}
	return info, nil
}

type pingInput struct {
	ID    string `path:"id" maxLength:"1024" doc:"peer ID, node name, unique ID suffix or HOST[:PORT]"`
	Count int    `query:"count" minimum:"1" maximum:"100000" default:"3" doc:"number of pings, sent one per second"`
}

func (s *Server) ping(ctx context.Context, in *pingInput) (func(huma.Context), error) {
	info, err := s.locatePeer(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	p, err := s.connected(ctx, info, s.node.Dial)
	if err != nil {
		return nil, err
	}
	return func(hc huma.Context) {
		replies := func(ctx context.Context) iter.Seq2[Pong, error] {
			return pongs(ctx, s.node.Ping, info.ID, p.Name, in.Count)
		}
		relay(s, hc, replies, func(out *sender, p Pong) (bool, error) { return false, out.send(eventPong, 0, p) })
	}, nil
}

// pongs pings a peer count times and yields the result of each ping.
func pongs(ctx context.Context, ping pingFunc, id peer.ID, name string, count int) iter.Seq2[Pong, error] {
	return func(yield func(Pong, error) bool) {
		next := time.NewTicker(pingPause)
		defer next.Stop()
		for i := range count {
			if i > 0 {
				select {
				case <-next.C:
				case <-ctx.Done():
					return
				}
			}
			p := pong(ctx, ping, id)
			p.Name, p.Number = name, i+1
			if ctx.Err() != nil || !yield(p, nil) {
				return
			}
		}
	}
}

func pong(ctx context.Context, ping pingFunc, id peer.ID) Pong {
	ctx, cancel := context.WithTimeout(ctx, pongTimeout)
	defer cancel()
	answer, err := ping(ctx, id)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return Pong{ID: id.String(), Error: fmt.Sprintf("no answer in %s", pongTimeout)}
	case err != nil:
		return Pong{ID: id.String(), Error: clip(err.Error())}
	}
	p := Pong{
		ID: id.String(), Path: "direct", Relay: text(answer.Relay), Transport: answer.Transport, Addr: answer.Addr.String(),
		Seconds: answer.RTT.Seconds(),
	}
	if answer.Relay != "" {
		p.Path = "relay"
	}
	return p
}
