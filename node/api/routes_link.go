package api

// This file holds the route and the client method of links.

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
)

const linkPath = "/v1/link"

// Link is the link with which any peer can subscribe to a topic.
type Link struct {
	Link  string `json:"link" doc:"holds no secret"`
	Topic string `json:"topic"`
}

func (s *Server) registerLink(api huma.API) {
	huma.Register(api, operation(api, http.MethodGet, linkPath, "link", "Get the link to a published topic, or to any topic of an open network"),
		func(ctx context.Context, in *struct{ TopicParam }) (*output[Link], error) {
			n, err := s.fullNode()
			if err != nil {
				return nil, err
			}
			link, err := n.Link(ctx, in.Topic)
			if err != nil {
				return nil, s.fail(err, "")
			}
			return &output[Link]{Link{Link: link.String(), Topic: link.Topic}}, nil
		})
}
