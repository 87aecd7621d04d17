package api

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
)

// netcheckTimeout bounds one netcheck. It leaves time to connect to a peer and then dial in both directions.
const netcheckTimeout = 45 * time.Second

func (s *Server) registerNetcheck(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/netcheck", "netcheck-last", "Get the result of the last netcheck"),
		func(context.Context, *struct{}) (*output[node.Netcheck], error) {
			last := s.netcheck.Load()
			if last == nil {
				return nil, problem(node.CodeNotFound, "no netcheck has run since the node started", "p2pnode netcheck")
			}
			return &output[node.Netcheck]{*last}, nil
		})
	route(api, operation(api, http.MethodPost, "/v1/netcheck", "netcheck", "Diagnose connectivity to and from the node"),
		s.runNetcheck)
}

type netcheckInput struct {
	Peer string `query:"peer" maxLength:"1024" doc:"test the path to this peer from both sides: peer ID, node name, unique ID suffix or address"`
}

func (s *Server) runNetcheck(ctx context.Context, in *netcheckInput) (*output[node.Netcheck], error) {
	ctx, cancel := context.WithTimeout(ctx, netcheckTimeout)
	defer cancel()
	var about peer.ID
	if in.Peer != "" {
		info, err := s.locatePeer(ctx, in.Peer)
		if err == nil && len(info.Addrs) > 0 {
			_, err = s.connected(ctx, info, s.node.Dial) // the node may not know this peer yet
		}
		if err != nil {
			return nil, err
		}
		if about = info.ID; about == s.node.Info().ID {
			return nil, itself()
		}
	}
	found, err := s.node.NetcheckAt(ctx, in.Peer, about)
	if err != nil {
		return nil, s.fail(err, "")
	}
	s.netcheck.Store(&found)
	return &output[node.Netcheck]{found}, nil
}
