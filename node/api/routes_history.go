package api

// This file holds the routes that read the history on a node's disk, and their client.

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/history"
)

const (
	historyPath = "/v1/history"
	revertPath  = "/v1/history/revert"
)

// HistoryEntry is a change of a key, or a gap. Exactly one of the two is set.
type HistoryEntry struct {
	Change *PastChange `json:"change,omitempty"`
	Gap    *HistoryGap `json:"gap,omitempty"`
}

// PastChange is a recorded change of a key.
type PastChange struct {
	Time Time `json:"time" doc:"when the change took effect on this node"`
	Value
	Writer string `json:"writer,omitempty" doc:"the name that the writer had then"`
	Old    *Value `json:"old,omitempty" doc:"the value before, if there was one"`
	Cause  string `json:"cause,omitempty" doc:"why the value changed, if not by a write: expired, forgotten, access or withdrawn"`
}

// HistoryGap is a period for which a history does not show what happened.
type HistoryGap struct {
	From   Time   `json:"from" doc:"null if the gap has no known beginning"`
	To     Time   `json:"to"`
	Reason string `json:"reason" doc:"unrecorded, trimmed, lost, stopped, cut-off or clock"`
	Detail string `json:"detail" doc:"the reason, for people"`
}

// RevertPlan is the write that undoes the changes since a time.
type RevertPlan struct {
	Txn     Txn      `json:"txn" doc:"the body for POST /v1/txn; its conditions fail if one of the keys has changed again"`
	Changes int      `json:"changes" doc:"the number of changes that it undoes"`
	Skipped []string `json:"skipped" doc:"changed keys that it leaves alone: other nodes' keys under ~/, and those whose old value has expired"`
}

func (s *Server) registerHistory(api huma.API) {
	route(api, operation(api, http.MethodGet, historyPath, "state-history",
		"List the recorded changes under a prefix and the gaps between them, oldest first"), s.history)
	route(api, operation(api, http.MethodGet, revertPath, "state-revert-plan",
		"Get the transaction that undoes the changes under a prefix since a time"), s.planRevert)
}

type historyInput struct {
	TopicParam
	Prefix string `query:"prefix" maxLength:"256"`
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"1000" doc:"maximum number of entries per page; a page also ends after 1 MiB of values"`
	Cursor string `query:"cursor" maxLength:"41" doc:"next_cursor of the previous page"`
}

const positionFormat = "%d-%d"

func (s *Server) history(ctx context.Context, in *historyInput) (*output[Page[HistoryEntry]], error) {
	var last node.HistoryPosition
	if _, err := fmt.Sscanf(in.Cursor, positionFormat, &last.Frame, &last.Index); err != nil && in.Cursor != "" {
		return nil, invalid("query.cursor", in.Cursor, "is not a next_cursor of this API")
	}
	page, size := Page[HistoryEntry]{Items: []HistoryEntry{}}, 0
	for e, err := range s.node.History(ctx, in.Topic, in.Prefix, last) {
		if err != nil {
			return nil, s.fail(err, "")
		}
		if len(page.Items) == in.Limit || size >= pageBytes {
			page.NextCursor = new(fmt.Sprintf(positionFormat, last.Frame, last.Index))
			break
		}
		if last = e.Position; e.Gap != nil {
			page.Items = append(page.Items, HistoryEntry{Gap: new(gapOf(*e.Gap))})
			continue
		}
		size += len(e.Change.Old.Value.Value) + len(e.Change.New.Value.Value)
		page.Items = append(page.Items, HistoryEntry{Change: pastChangeOf(e.Change)})
	}
	return &output[Page[HistoryEntry]]{page}, nil
}

func gapOf(g history.Gap) HistoryGap {
	return HistoryGap{From: stamp(g.From), To: stamp(g.To), Reason: string(g.Reason), Detail: g.Reason.Explain()}
}

func pastChangeOf(c *history.Change) *PastChange {
	out := &PastChange{Time: stamp(c.Time), Value: valueOf(c.New.Value), Writer: c.New.Writer}
	if c.Old.Key != "" && !c.Old.Deleted {
		out.Old = new(valueOf(c.Old.Value))
	}
	if !c.IsWrite() {
		out.Cause = string(c.Cause)
	}
	return out
}

type revertInput struct {
	TopicParam
	Prefix string    `query:"prefix" required:"true" minLength:"1" maxLength:"256"`
	To     time.Time `query:"to" required:"true" doc:"undo the changes that took effect on this node at or after this time, in RFC 3339"`
}

func (s *Server) planRevert(ctx context.Context, in *revertInput) (*output[RevertPlan], error) {
	r, err := s.node.PlanRevert(ctx, in.Topic, in.Prefix, in.To)
	if err != nil {
		return nil, s.fail(err, "")
	}
	txn := Txn{Set: list(r.Txn.Set, txnSetOf), Delete: r.Txn.Delete}
	for _, c := range r.Txn.If {
		txn.If = append(txn.If, TxnCondition{Key: c.Key, Version: Uint64(c.Clock)})
	}
	return &output[RevertPlan]{RevertPlan{Txn: txn, Changes: r.Changes, Skipped: append([]string{}, r.Skipped...)}}, nil
}

func txnSetOf(s replica.TxnSet) TxnSet {
	set := NewTxnSet(s.Key, s.Value)
	if set.ContentType = s.ContentType; s.TTL > 0 {
		set.TTL = fmt.Sprintf("%ds", s.TTL/time.Second)
	}
	return set
}

// PrefixHistory yields the recorded changes of the keys under prefix and the gaps between them, oldest first. An error ends the
// sequence; it has the code history-off if the node records none.
func (c *Client) PrefixHistory(ctx context.Context, prefix string) iter.Seq2[HistoryEntry, error] {
	return func(yield func(HistoryEntry, error) bool) {
		for cursor := new(""); cursor != nil; {
			page, err := get[Page[HistoryEntry]](ctx, c, historyPath, c.params("prefix", prefix, "cursor", *cursor))
			if err != nil {
				yield(HistoryEntry{}, err)
				return
			}
			for _, e := range page.Items {
				if !yield(e, nil) {
					return
				}
			}
			cursor = page.NextCursor
		}
	}
}

// PlanRevert returns the write that undoes the changes under prefix that took effect on the node at or after the time to. Pass its
// Txn to Transact. The error has the code history-gap if the history does not show the state at that time.
func (c *Client) PlanRevert(ctx context.Context, prefix string, to time.Time) (RevertPlan, error) {
	return get[RevertPlan](ctx, c, revertPath, c.params("prefix", prefix, "to", to.UTC().Format(time.RFC3339Nano)))
}
