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
	var out AccessOutcome
	err := s.editAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		if c.Do == "unpublish" {
			return list.Unpublish(c.Topic), nil
		}
		return list.Publish(c.Topic)
	}, &out)
	if err != nil {
		return nil, s.failAccess(ctx, err, "")
	}
	if c.Do == "publish" && s.full != nil {
		if link, err := s.full.Link(ctx, c.Topic); err == nil { // the topic is published even if no member holds it yet
			out.Link = link.String()
		}
	}
	return &output[AccessOutcome]{out}, nil
}
