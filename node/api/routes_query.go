package api

// This file holds the route of queries and its client.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/query"
)

// Events of a query's stream.
const (
	eventAnswer    = "answer" // the outcome for one target
	eventQueryDone = "done"   // every target has an outcome
)

// QueryAnswer is the outcome of a query for one target: an answer, or the reason why there is none.
type QueryAnswer struct {
	From    string  `json:"from" doc:"the target's peer ID"`
	Name    string  `json:"name" doc:"the target's node name; empty if it is not known"`
	Payload []byte  `json:"payload" doc:"the answer in base64; null if there is a reason"`
	Text    *string `json:"text,omitempty" doc:"the answer as text, if it is printable UTF-8"`
	Reason  string  `json:"reason,omitempty" doc:"why there is no answer: no-responder, denied, busy, failed, unsupported, unreachable, timeout or malformed"`
	Detail  string  `json:"detail,omitempty" doc:"explains the reason to humans; it may come from the target"`
	Seconds float64 `json:"seconds" doc:"time from the start of the query until this outcome"`
}

// QuerySummary counts the outcomes of a query.
type QuerySummary struct {
	Targets  int            `json:"targets"`
	Answered int            `json:"answered"`
	Reasons  map[string]int `json:"reasons" doc:"the number of targets without an answer, by reason"`
	Seconds  float64        `json:"seconds" doc:"time from the start of the query until the last outcome"`
}

// Add counts one outcome.
func (s *QuerySummary) Add(a QueryAnswer) {
	if s.Reasons == nil {
		s.Reasons = map[string]int{}
	}
	s.Targets++
	s.Seconds = max(s.Seconds, a.Seconds)
	if a.Reason == "" {
		s.Answered++
	} else {
		s.Reasons[a.Reason]++
	}
}

func (s *Server) registerQueries(api huma.API) {
	op := operation(api, http.MethodPost, "/v1/queries/{name}", "query",
		"Ask the live members and stream one answer or reason for each; the request body is the raw payload")
	op.MaxBodyBytes = query.MaxPayload
	op.RequestBody = &huma.RequestBody{}
	registerStream(api, op, map[string]any{eventAnswer: QueryAnswer{}, eventQueryDone: QuerySummary{}}, s.query)
}

type queryInput struct {
	Name    string   `path:"name" doc:"1 to 64 characters of a-z, 0-9, '.', '_' and '-'"`
	Tags    []string `query:"tag,explode" maxItems:"64" doc:"ask only members with this tag, as NAME or NAME=VALUE; repeat it to require several tags"`
	Peers   []string `query:"peer,explode" maxItems:"256" doc:"ask this member whatever its status, instead of all live ones: a peer ID, node name or unique ID suffix; repeatable"`
	Timeout string   `query:"timeout" doc:"how long to wait for answers, from 1ms to 5m; default 15s"`
	RawBody []byte
}

// queryOptions checks the parameters of a query and resolves its peers.
func (s *Server) queryOptions(ctx context.Context, in *queryInput) (query.Options, error) {
	o := query.Options{Tags: map[string]string{}}
	for _, tag := range in.Tags {
		name, value, ok := strings.Cut(tag, "=")
		if !ok && name != "" {
			o.HasTags = append(o.HasTags, name)
			continue
		}
		if old, seen := o.Tags[name]; name == "" || seen && old != value {
			return o, invalid("query.tag", tag, "must be NAME[=VALUE], with one value for each name")
		}
		o.Tags[name] = value
	}
	if in.Timeout != "" {
		var err error
		if o.Timeout, err = input.Duration(in.Timeout); err != nil || o.Timeout <= 0 {
			return o, invalid("query.timeout", in.Timeout, "is not a duration above zero, such as 30s")
		}
	}
	if err := query.Check(in.Name, in.RawBody, o); errors.Is(err, query.ErrInvalid) {
		return o, problem(node.CodeValidation, err.Error(), "")
	} else if err != nil {
		return o, s.fail(err, "")
	}
	for _, who := range in.Peers {
		id, err := s.resolve(ctx, who)
		if err != nil {
			return o, err
		}
		o.Peers = append(o.Peers, id)
	}
	return o, nil
}

func (s *Server) query(ctx context.Context, in *queryInput) (func(huma.Context), error) {
	o, err := s.queryOptions(ctx, in)
	if err != nil {
		return nil, err
	}
	payload := bytes.Clone(in.RawBody) // huma reuses the buffer
	events := func(ctx context.Context) iter.Seq2[any, error] {
		return func(yield func(any, error) bool) {
			sum := QuerySummary{Reasons: map[string]int{}}
			for a, err := range s.node.Queries().Query(ctx, in.Name, payload, o) {
				answer := queryAnswerOf(a)
				if !yield(answer, err) || err != nil {
					return
				}
				sum.Add(answer)
			}
			yield(sum, nil)
		}
	}
	return func(hc huma.Context) {
		relay(s, hc, events, func(out *sender, e any) (bool, error) {
			if _, done := e.(QuerySummary); done {
				return true, out.send(eventQueryDone, 0, e)
			}
			return false, out.send(eventAnswer, 0, e)
		})
	}, nil
}

func queryAnswerOf(a query.Answer) QueryAnswer {
	out := QueryAnswer{From: text(a.From), Name: a.Name, Reason: string(a.Reason), Detail: a.Detail, Seconds: a.Elapsed.Seconds()}
	if a.Reason == "" {
		out.Payload, out.Text = append([]byte{}, a.Payload...), printed(a.Payload)
	}
	return out
}

// QueryOptions select the targets of a query and bound its time. The zero value asks all live members and waits up to 15 s.
type QueryOptions struct {
	Tags    map[string]string // only members that have all of these tags
	HasTags []string          // likewise, with any value
	Peers   []string          // these members, whatever their status, instead of all live ones
	Timeout time.Duration     // at most 5 min; targets that have not answered by then get the reason timeout
}

// checkQuery finds the faults that the server could not explain: a name that is no path segment, and a body that it stops reading.
func checkQuery(name string, payload []byte) error {
	if err := gossipstate.CheckName("query", name); err != nil {
		return problem(node.CodeValidation, err.Error(), "choose another name")
	}
	if len(payload) > query.MaxPayload {
		return problem(node.CodeValueTooLarge, fmt.Sprintf("the payload has %d bytes; the limit is %d", len(payload), query.MaxPayload),
			"store the data in a key, and send the key's name")
	}
	return nil
}
