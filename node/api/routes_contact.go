package api

// This file tells readers and writers when the node is not current on their topic.

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/node/internal/replication"
)

// contactHeader carries the topic's replica.ContactState in the response to a read of keys.
const contactHeader = apiclient.ContactHeader

var keyReadPaths = []string{"/v1/state", "/v1/proof/", "/v1/watch/state"}

// topicOrNil returns the named topic, or nil if the node is not on it.
func (s *Server) topicOrNil(name string) *replica.Topic {
	t, _ := s.node.Replica().Topic(name) // the operation reports an unknown topic
	return t
}

// setContactHeader sets contactHeader if r reads keys.
func (s *Server) setContactHeader(w http.ResponseWriter, r *http.Request) {
	requested := func(path string) bool { return strings.HasPrefix(r.URL.Path, path) }
	if r.Method != http.MethodGet || !slices.ContainsFunc(keyReadPaths, requested) {
		return
	}
	if t := s.topicOrNil(r.URL.Query().Get("topic")); t != nil {
		w.Header().Set(contactHeader, string(t.Contact().State))
	}
}

// withContact adds contactHeader to the response for err.
func (s *Server) withContact(err error, topic string) error {
	t := s.topicOrNil(topic)
	if t == nil {
		return err
	}
	return huma.ErrorWithHeaders(err, http.Header{contactHeader: {string(t.Contact().State)}})
}

// contactWarning returns why the node is not current on t. It returns nil if it is, or if t is nil.
func contactWarning(t *replica.Topic) *Problem {
	if t == nil {
		return nil
	}
	c := t.Contact()
	if c.State == replica.ContactCurrent {
		return nil
	}
	p := replication.ContactProblem(c)
	return &Problem{Level: p.Level, Code: p.Code, Detail: p.Detail, Hint: p.Hint}
}

// disputeWarning returns a warning if a holder may show other values than its digest implies, and otherwise nil.
func disputeWarning(own replica.Digest, answers []replica.Agreement) *Problem {
	if !own.Disputed && !slices.ContainsFunc(answers, func(a replica.Agreement) bool { return a.Digest.Disputed }) {
		return nil
	}
	return &Problem{
		Level: "warn", Code: node.CodeNotConverged, Hint: "that takes at most a minute",
		Detail: "a member is still checking which of two writes on topic " + own.Topic + " counts",
	}
}

// writeWarning returns the warning for a write to a topic on which the node is not current, and otherwise nil.
func (s *Server) writeWarning(ctx context.Context, topic string) *Problem {
	p := contactWarning(s.topicOrNil(topic))
	switch {
	case p == nil:
	case p.Code == node.CodeNotAdmitted && !s.topicOrNil(topic).Contact().Reader:
		info := s.node.Info()
		p.Detail = fmt.Sprintf("network %q has not admitted this node; until it does, no other node receives this write",
			info.Network)
		p.Hint = "p2pnode status shows why" // it may have reached no peer that could refuse it
		if list, err := s.node.Replica().Access(ctx); err == nil && list.Refused && !list.NeedsSecret {
			p.Hint = fmt.Sprintf("ask an authority to run p2pnode access grant %s", info.ID)
		}
	default:
		p.Detail += "; the write may lose to one that has not arrived here"
	}
	return p
}

// resumeWithState returns seq. If the request resumes a stream, seq first waits while the node has nothing of topic t,
// as on a new disk: the reader would take all that it knows for removed. t may be nil.
func resumeWithState[T any](
	hc huma.Context, t *replica.Topic, seq func(context.Context) iter.Seq2[T, error],
) func(context.Context) iter.Seq2[T, error] {
	return func(ctx context.Context) iter.Seq2[T, error] {
		if t != nil && hc.Header(lastEventID) != "" && t.Contact().Empty {
			_, _ = t.AwaitContact(ctx, replica.ContactCurrent, replica.ContactCutOff) // seq fails for the same reason
		}
		return seq(ctx)
	}
}
