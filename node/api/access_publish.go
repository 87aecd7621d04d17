package api

// This file holds the access changes that publish a topic, and end that.

import (
	"context"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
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

// publisher is a Node that publishes a topic in one call. The Node that Of returns is one.
type publisher interface {
	Publish(ctx context.Context, topic string) (node.Published, error)
}

func (s *Server) applyPublished(ctx context.Context, c *AccessChange) (out AccessOutcome, err error) {
	if c.Do == "unpublish" {
		err = s.editAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
			return list.Unpublish(c.Topic), nil
		}, &out)
		return out, err
	}
	if n, ok := extension[publisher](s, true); ok {
		done, err := n.Publish(ctx, c.Topic)
		out.Changed, out.Link, out.Warning = done.Changed, done.Link, (*Problem)(done.Warning)
		return out, err
	}
	// A wrapper of the node may override EditAccess.
	err = s.editAccess(ctx, func(list *gossipstate.Access, _ gossipstate.ID) ([]gossipstate.Mutation, error) {
		return list.Publish(c.Topic)
	}, &out)
	if link, noLink := s.link(ctx, c.Topic); noLink == nil { // the topic is published even if no member holds it yet
		out.Link, out.Warning = link.Link, link.Warning
	}
	return out, err
}
