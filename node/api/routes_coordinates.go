package api

// This file holds the routes and client methods for network coordinates.

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Coordinate is the network coordinate that a member has published.
type Coordinate struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Position []float64 `json:"position_seconds" doc:"a point in 8 dimensions"`
	Height   float64   `json:"height_seconds" doc:"the round trip between two members is the distance between their positions plus both heights"`
	Error    float64   `json:"error" doc:"median relative error of the estimates for the peers that the member has measured, 0 to 1"`
	Peers    int       `json:"peers" doc:"number of those peers"`
	Seconds  *float64  `json:"rtt_seconds" doc:"estimated round trip from this node; null if this node has no coordinate"`
}

// RTT is the estimated round-trip time between two members.
type RTT struct {
	From     string  `json:"from"` // peer ID
	FromName string  `json:"from_name"`
	To       string  `json:"to"` // peer ID
	ToName   string  `json:"to_name"`
	Seconds  float64 `json:"rtt_seconds"`
}

func (s *Server) registerCoordinates(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/coordinates", "coordinates",
		"List the members that have measured a network coordinate, sorted by ID"), s.coordinates)
	route(api, operation(api, http.MethodGet, "/v1/rtt", "rtt", "Estimate the round-trip time between two members"), s.rtt)
}

func (s *Server) coordinates(ctx context.Context, _ *struct{}) (*output[Page[Coordinate]], error) {
	all, err := s.node.Coordinates(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	members, err := s.node.Replica().Members(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	own, items := all[s.node.Info().ID], []Coordinate{}
	for _, m := range members {
		at := all[m.ID]
		if at.Peers == 0 {
			continue
		}
		c := Coordinate{ID: m.ID.String(), Name: m.Name, Position: at.Position[:], Height: at.Height, Error: at.Error, Peers: int(at.Peers)}
		if m.Self {
			c.Seconds = new(0.0)
		} else if own.Peers > 0 {
			c.Seconds = new(own.RTT(at).Seconds())
		}
		items = append(items, c)
	}
	slices.SortFunc(items, func(a, b Coordinate) int { return strings.Compare(a.ID, b.ID) })
	return &output[Page[Coordinate]]{Page[Coordinate]{Items: items}}, nil
}

type rttInput struct {
	From string `query:"from" maxLength:"128" doc:"peer ID, node name or unique ID suffix; default: this node"`
	To   string `query:"to" maxLength:"128" doc:"peer ID, node name or unique ID suffix; default: this node"`
}

func (s *Server) rtt(ctx context.Context, in *rttInput) (*output[RTT], error) {
	var ends [2]peer.ID
	var err error
	for i, who := range []string{in.From, in.To} {
		if who == "" {
			ends[i] = s.node.Info().ID
		} else if ends[i], err = s.resolve(ctx, who); err != nil {
			return nil, err
		}
	}
	rtt, err := s.node.RTT(ctx, ends[0], ends[1])
	if err != nil {
		return nil, s.fail(err, "")
	}
	members, err := s.node.Replica().Members(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	name := func(id peer.ID) string {
		if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
			return members[i].Name
		}
		return ""
	}
	return &output[RTT]{RTT{From: ends[0].String(), FromName: name(ends[0]), To: ends[1].String(), ToName: name(ends[1]), Seconds: rtt.Seconds()}}, nil
}
