package api

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/node"
)

// Netcheck diagnoses connectivity to and from the node. If about names a peer, it tests the path to that peer from both sides.
func (c *Client) Netcheck(ctx context.Context, about string) (node.Netcheck, error) {
	return call[node.Netcheck](ctx, c, http.MethodPost, "/v1/netcheck", params("peer", about))
}

// LastNetcheck returns the result of the last netcheck. If none has run, the error is an *Error with the code not-found.
func (c *Client) LastNetcheck(ctx context.Context) (node.Netcheck, error) {
	return get[node.Netcheck](ctx, c, "/v1/netcheck", nil)
}

// Peers returns the connected peers, sorted by ID. The node pings them for their round trips, which can take 2.5 s.
func (c *Client) Peers(ctx context.Context) ([]Peer, error) {
	page, err := get[Page[Peer]](ctx, c, "/v1/peers", nil)
	return page.Items, err
}

// PeersWithoutPing is like Peers, but causes no traffic. It has only the round trips that were measured in the last 15 s.
func (c *Client) PeersWithoutPing(ctx context.Context) ([]Peer, error) {
	page, err := get[Page[Peer]](ctx, c, "/v1/peers", params("no_ping", "true"))
	return page.Items, err
}

// Connect connects the node to a peer, given as a multiaddr with /p2p/ or as a member. An *Error with the code peer-unreachable
// has one line for each address that was tried.
func (c *Client) Connect(ctx context.Context, addr string) (Peer, error) {
	return callJSON[Peer](ctx, c, http.MethodPost, "/v1/peers", nil, peerAddress{Addr: addr})
}

// Disconnect closes the node's connections to a peer and returns the peer's ID. If the peer is not connected, the error is an
// *Error with the code not-found.
func (c *Client) Disconnect(ctx context.Context, who string) (id string, err error) {
	was, err := call[peerAddress](ctx, c, http.MethodDelete, "/v1/peers/"+url.PathEscape(who), nil)
	return strings.TrimPrefix(was.Addr, "/p2p/"), err
}

// Ping makes the node ping a peer count times, connecting first if necessary, and yields each result. An error ends the
// sequence. The end of ctx yields no error.
func (c *Client) Ping(ctx context.Context, who string, count int) iter.Seq2[Pong, error] {
	return func(yield func(Pong, error) bool) {
		path := "/v1/peers/" + url.PathEscape(who) + "/ping"
		for e, err := range c.streamOf(ctx, http.MethodPost, path, params("count", strconv.Itoa(count))) {
			if err != nil {
				yield(Pong{}, err)
				return
			}
			p, err := decodeEvent[Pong](e)
			if !yield(p, err) || err != nil || p.Number == count {
				return
			}
		}
	}
}
