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

	Warning *Problem `json:"warning,omitempty" doc:"why the link will not work, or not for long"`
}

func (s *Server) registerLink(api huma.API) {
	huma.Register(api, operation(api, http.MethodGet, linkPath, "link", "Get the link to a published topic, or to any topic of an open network"),
		func(ctx context.Context, in *struct{ TopicParam }) (*output[Link], error) {
			link, err := s.link(ctx, in.Topic)
			return &output[Link]{link}, err
		})
}

func (s *Server) link(ctx context.Context, topic string) (Link, error) {
	n, err := s.fullNode()
	if err != nil {
		return Link{}, err
	}
	link, err := n.Link(ctx, topic)
	if err != nil {
		return Link{}, s.fail(err, "")
	}
	warning, err := n.CheckLink(ctx, link)
	if err != nil {
		return Link{}, s.fail(err, "")
	}
	return Link{Link: link.String(), Topic: link.Topic, Warning: (*Problem)(warning)}, nil
}
