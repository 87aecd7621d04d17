package api

// This file holds the deletion of all keys with a prefix, and its client.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
)

// deleteTries bounds the attempts to delete a prefix while its keys keep disappearing by other means. A guess.
const deleteTries = 8

// DeletedKeys is the result of deleting a prefix.
type DeletedKeys struct {
	Keys   []string `json:"keys" doc:"the keys that were deleted, sorted"`
	DryRun bool     `json:"dry_run" doc:"nothing was changed; keys lists what would be deleted"`
	Wait   *Wait    `json:"wait,omitempty" doc:"set if the request asked to wait and a key was deleted"`
}

type deletePrefixInput struct {
	TopicParam
	Prefix      string `query:"prefix" required:"true" minLength:"1" maxLength:"256" doc:"delete the shared keys, and this node's own ~/ keys, that begin with this text"`
	DryRun      bool   `query:"dry_run" doc:"only list the keys"`
	Wait        string `query:"wait" pattern:"^(all|[1-9][0-9]{0,4})$" patternDescription:"a number of members, or all" doc:"respond once this many other live holders of the topic have the deletion: a number, or all"`
	WaitTimeout string `query:"wait_timeout" maxLength:"16" default:"10s" doc:"how long to wait, at most 10m; if it expires or the node stops, the response is 504 not-seen, but the keys stay deleted"`
}

func (s *Server) deletePrefix(ctx context.Context, in *deletePrefixInput) (*output[DeletedKeys], error) {
	timeout, err := parseWaitTimeout(in.WaitTimeout)
	if err != nil {
		return nil, err
	}
	n, err := s.fullNode()
	if err != nil {
		return nil, err
	}
	t, err := n.Topic(in.Topic)
	if err != nil {
		return nil, s.fail(err, "")
	}
	if t.Name() == wire.Members {
		return nil, s.fail(replica.ErrReservedKey, "")
	}
	out := DeletedKeys{DryRun: in.DryRun}
	var written []replica.Written
	for range deleteTries {
		if out.Keys, err = deletable(ctx, t, n.Info().ID, in.Prefix); err != nil || in.DryRun {
			break
		}
		if written, err = deleteAll(ctx, t, out.Keys); !errors.Is(err, replica.ErrNotFound) {
			break
		}
	}
	switch {
	case errors.As(err, new(*gossipstate.QuotaError)):
		return nil, problem(node.CodeQuotaExceeded, fmt.Sprintf("the tombstones of %d keys do not fit in this node's quota; nothing was deleted", len(out.Keys)),
			"use a longer prefix, or delete the keys on the nodes that wrote them")
	case errors.Is(err, replica.ErrNotFound):
		return nil, problem(node.CodeVersionConflict, "the keys under the prefix kept changing; nothing was deleted", "try again")
	case err != nil:
		return nil, s.fail(err, "")
	case in.Wait != "" && len(written) > 0:
		seen := func(ctx context.Context, n int) (int, int, error) {
			return t.WaitSeen(ctx, written[0].Value.Version, n)
		}
		var unseen *Error
		if out.Wait, unseen = s.awaitMembers(ctx, seen, in.Wait, timeout, "the keys were deleted"); unseen != nil {
			return nil, unseen
		}
	}
	return &output[DeletedKeys]{out}, nil
}

// deletable returns the keys under prefix that a user of node self can delete. It leaves out the keys of jobs and layers.
func deletable(ctx context.Context, t *replica.Topic, self peer.ID, prefix string) ([]string, error) {
	values, err := t.List(ctx, replica.ListOptions{Prefix: prefix})
	keys := []string{}
	for _, v := range values {
		own := v.Owner == self && strings.HasPrefix(v.Key, gossipstate.OwnedPrefix) && !strings.HasPrefix(v.Key, gossipstate.LayerPrefix)
		if own || gossipstate.Shared(t.Name(), v.Key) {
			keys = append(keys, v.Key)
		}
	}
	return keys, err
}

// deleteAll deletes keys in one atomic write.
func deleteAll(ctx context.Context, t *replica.Topic, keys []string) ([]replica.Written, error) {
	if len(keys) > wire.MaxEntries { // it cannot fit, so spare the event loop the attempt
		return nil, &gossipstate.QuotaError{}
	}
	return t.Write(ctx, list(keys, func(key string) gossipstate.Mutation { return gossipstate.Mutation{Key: key, Delete: true} })...)
}

// DeletePrefixOptions are the options of DeletePrefix. The zero value deletes the keys and does not wait.
type DeletePrefixOptions struct {
	DryRun      bool          // only list the keys
	Wait        string        // as in WriteOptions
	WaitTimeout time.Duration // as in WriteOptions
}

// DeletePrefix deletes, in one atomic write, the shared keys and the node's own ~/ keys that begin with prefix, which must not be
// empty. It is not an error if there are none.
func (c *Client) DeletePrefix(ctx context.Context, prefix string, o DeletePrefixOptions) (DeletedKeys, error) {
	query := c.params("prefix", prefix, "wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	if o.DryRun {
		query.Set("dry_run", "true")
	}
	req, err := c.request(ctx, http.MethodDelete, "/v1/state", query, nil)
	if err != nil {
		return DeletedKeys{}, err
	}
	return do[DeletedKeys](c, req)
}
