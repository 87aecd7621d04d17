package api

// This file holds the deletion of all keys with a prefix, and its client.

import (
	"context"
	"errors"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// DeletedKeys is the result of deleting a prefix.
type DeletedKeys struct {
	Keys    []string `json:"keys" doc:"the keys that were deleted, sorted"`
	DryRun  bool     `json:"dry_run" doc:"nothing was changed; keys lists what would be deleted"`
	Wait    *Wait    `json:"wait,omitempty" doc:"set if the request asked to wait and a key was deleted"`
	Warning *Problem `json:"warning,omitempty" doc:"why the write may not reach other nodes"`
}

type deletePrefixInput struct {
	TopicParam
	Prefix      string `query:"prefix" required:"true" minLength:"1" maxLength:"256" doc:"delete the shared keys, and this node's own ~/ keys, that begin with this text"`
	After       string `query:"after" maxLength:"256" doc:"delete only the keys that sort after this one"`
	Limit       int    `query:"limit" minimum:"0" maximum:"100000" doc:"delete only the first so many keys; default: all, or none if they do not fit into one write"`
	DryRun      bool   `query:"dry_run" doc:"only list the keys"`
	Wait        string `query:"wait" pattern:"^(all|[1-9][0-9]{0,4})$" patternDescription:"a number of members, or all" doc:"respond once this many other live holders of the topic have the deletion: a number, or all"`
	WaitTimeout string `query:"wait_timeout" maxLength:"16" default:"10s" doc:"how long to wait, at most 10m; if it expires or the node stops, the response is 504 not-seen, but the keys stay deleted"`
}

func (s *Server) deletePrefix(ctx context.Context, in *deletePrefixInput) (*output[DeletedKeys], error) {
	wait, err := s.beginWait(ctx, in.Topic, in.Wait, in.WaitTimeout, in.DryRun)
	if err != nil {
		return nil, err
	}
	txn := replica.Txn{Prune: in.Prefix, PruneAfter: in.After, PruneLimit: in.Limit, DryRun: in.DryRun}
	t, r, err := s.transact(ctx, in.Topic, txn)
	if e, ok := errors.AsType[*Error](err); ok && (e.Code == node.CodeQuotaExceeded || e.Code == node.CodeValueTooLarge) {
		return nil, problem(node.CodeQuotaExceeded, "too many keys to delete at once: "+e.Detail+"; nothing was deleted",
			"delete fewer at a time, or delete the keys on the nodes that wrote them")
	}
	if err != nil {
		return nil, err
	}
	out := DeletedKeys{Keys: append([]string{}, r.Deleted...), DryRun: in.DryRun}
	if !in.DryRun {
		out.Warning = s.writeWarning(ctx, in.Topic)
	}
	if wait != nil && len(r.Deleted) > 0 {
		if in.Limit > 0 { // the later keys are meant to stay
			txn = replica.Txn{Delete: r.Deleted}
		}
		var unseen *Error
		if out.Wait, unseen = wait.awaitEffect(ctx, t, r.Version, txn, "the keys were deleted"); unseen != nil {
			return nil, unseen
		}
	}
	return &output[DeletedKeys]{out}, nil
}

// DeletePrefixOptions are the options of DeletePrefix. The zero value deletes the keys and does not wait.
type DeletePrefixOptions struct {
	After       string        // only the keys that sort after this one
	Limit       int           // only the first so many keys; 0 is all
	DryRun      bool          // only list the keys
	Wait        string        // as in WriteOptions
	WaitTimeout time.Duration // as in WriteOptions
}
