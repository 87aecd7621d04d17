package api

// This file holds the access changes that publish a topic, and end that.

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func (s *Server) changePublished(ctx context.Context, c *AccessChange) (*output[AccessOutcome], error) {
	if *c != (AccessChange{Do: c.Do, Topic: c.Topic}) {
		return nil, invalid("body.do", c.Do, "takes only topic")
	}
	if _, err := new(gossipstate.Access).Publish(c.Topic); err != nil {
		return nil, invalid("body.topic", c.Topic, "is not valid: "+err.Error())
	}
	out, err := s.applyPublished(ctx, c)
	if err != nil {
		return nil, s.failAccess(ctx, err, "")
	}
	return &output[AccessOutcome]{out}, nil
}

func (s *Server) applyPublished(ctx context.Context, c *AccessChange) (out AccessOutcome, err error) {
	if c.Do == "unpublish" {
		out.Changed, err = s.node.Unpublish(ctx, c.Topic)
		return out, err
	}
	done, err := s.node.Publish(ctx, c.Topic)
	out.Changed, out.Link, out.Warning = done.Changed, done.Link, (*Problem)(done.Warning)
	return out, err
}
