package api

// This file holds the routes and client methods for the node's own tags.

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
)

const tagsPath = "/v1/node/tags"

// NodeTags holds the tags of a node.
type NodeTags struct {
	Current    map[string]string `json:"tags" doc:"the tags that the node publishes, including the reserved ones"`
	Configured map[string]string `json:"configured" doc:"the tags that it would publish after a reset"`
}

// TagChange is a change to a node's tags. Its parts take effect together. Tags that it does not name keep their values.
type TagChange struct {
	Reset  bool              `json:"reset,omitempty" doc:"discard all earlier changes before applying set and delete"`
	Set    map[string]string `json:"set,omitempty" doc:"tags to add or overwrite"`
	Delete []string          `json:"delete,omitempty" doc:"tags to remove; a tag that is absent is ignored"`
}

func (s *Server) registerTags(api huma.API) {
	route(api, operation(api, http.MethodGet, tagsPath, "tags", "Get the node's tags"), s.tags)
	route(api, operation(api, http.MethodPatch, tagsPath, "tags-change", "Change the node's tags; the change survives restarts"), s.setTags)
}

func (s *Server) tags(context.Context, *struct{}) (*output[NodeTags], error) {
	return &output[NodeTags]{NodeTags(s.node.Tags())}, nil
}

type tagsInput struct{ Body TagChange }

func (s *Server) setTags(ctx context.Context, in *tagsInput) (*output[NodeTags], error) {
	tags, err := s.node.SetTags(ctx, node.TagChange(in.Body))
	if err != nil {
		return nil, s.fail(err, "")
	}
	return &output[NodeTags]{NodeTags(tags)}, nil
}
