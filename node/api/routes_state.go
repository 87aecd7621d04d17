package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

const (
	// pageBytes bounds the total size of the values on one page of a list. A page always holds at least one entry.
	pageBytes = 1 << 20
	maxWait   = 10 * time.Minute // a guess: a longer wait is probably a mistake in a script
)

// TopicParam is the parameter common to all state and job operations. The parameter types are exported only because huma
// ignores embedded fields of unexported types.
type TopicParam struct {
	Topic string `query:"topic" maxLength:"32" doc:"state topic; default: the node's first topic"`
}

func (s *Server) registerState(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/state", "state-list", "List entries, sorted by key and then by owner"), s.list)
	one := operation(api, http.MethodGet, "/v1/state/{key...}", "state-get", "Get one entry or, with history, all known versions of the key")
	one.Responses["200"] = &huma.Response{
		Description: "the entry; with history, the known versions of the key; with raw, the value itself",
		Content:     map[string]*huma.MediaType{"application/json": {Schema: oneOf(api, Value{}, Versions{})}, "*/*": {}},
	}
	route(api, one, s.get)
	put := operation(api, http.MethodPut, "/v1/state/{key...}", "state-set",
		"Set a key; the request body is the raw value")
	put.MaxBodyBytes = wire.MaxValue
	put.RequestBody = &huma.RequestBody{}
	route(api, put, s.set)
	route(api, operation(api, http.MethodDelete, "/v1/state/{key...}", "state-delete", "Delete a key, leaving a tombstone"), s.delete)
	route(api, operation(api, http.MethodDelete, "/v1/state", "state-delete-prefix", "Delete all keys with a prefix, atomically"), s.deletePrefix)
	s.registerTxn(api)
	route(api, operation(api, http.MethodGet, "/v1/proof/{key...}", "state-prove",
		"Get a proof, verifiable offline, that the owner signed an entry or its tombstone"), s.prove)
	route(api, operation(api, http.MethodGet, "/v1/digest", "digest",
		"Get the digest of a topic and, with all, the digest of every live holder"), s.digest)
}

// topic looks up the topic that a request names.
func (s *Server) topic(name string) (*replica.Topic, error) {
	t, err := s.node.Topic(name)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return t, nil
}

// owner resolves the owner that a request names. It returns the empty ID if who is empty.
func (s *Server) owner(ctx context.Context, who string) (peer.ID, error) {
	if who == "" {
		return "", nil
	}
	return s.resolve(ctx, who)
}

type listInput struct {
	TopicParam
	Prefix     string `query:"prefix" maxLength:"256"`
	Owner      string `query:"owner" maxLength:"128" doc:"only this owner's entries: peer ID, node name or unique ID suffix; default: the merged view"`
	Tombstones bool   `query:"tombstones" doc:"include deleted keys whose tombstones are still stored"`
	Live       bool   `query:"live" doc:"only keys whose writer is alive or suspect"`
	AtRisk     bool   `query:"at_risk" doc:"only shared keys whose writer is gone and that no node has adopted"`
	Limit      int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"maximum number of entries per page; a page also ends after 1 MiB of values"`
	Cursor     string `query:"cursor" maxLength:"600" doc:"next_cursor of the previous page"`
	Prefer     string `header:"Prefer" doc:"return=minimal leaves out the values: value is null, and text is absent"`
}

// minimal is the preference (RFC 7240) for a list without values.
const minimal = "return=minimal"

func (s *Server) list(ctx context.Context, in *listInput) (*output[Page[Value]], error) {
	after, err := parseCursor(in.Cursor)
	if err != nil {
		return nil, err
	}
	owner, err := s.owner(ctx, in.Owner)
	if err != nil {
		return nil, err
	}
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	all, err := listVisible(ctx, t, replica.ListOptions{
		Prefix: in.Prefix, Owner: owner, Tombstones: in.Tombstones, LiveOwners: in.Live, AtRisk: in.AtRisk,
		After: after.key, AfterOwner: after.owner, Limit: in.Limit + 1, // one more shows whether another page follows
	})
	if err != nil {
		return nil, s.fail(err, "")
	}
	page := Page[Value]{Items: make([]Value, 0, min(len(all), in.Limit))}
	var size int
	owners := map[ownerState]ownerFields{}
	for i := range all {
		v, valueSize := new(all[i]), len(all[i].Value)
		if in.Prefer == minimal {
			v.Value = nil
		}
		if i == in.Limit || i > 0 && size+len(v.Value) > pageBytes {
			next := cursor{all[i-1].Key, all[i-1].Owner}.String()
			page.NextCursor = &next
			break
		}
		size += len(v.Value)
		owner, known := owners[ownerState{v.Owner, v.Root}]
		if !known {
			owner = ownerFieldsOf(v)
			owners[ownerState{v.Owner, v.Root}] = owner
		}
		item := valueOwnedBy(owner, v)
		if in.Prefer == minimal {
			item.Value, item.Text, item.Size, item.ETag = nil, nil, valueSize, etagOf(&all[i])
		}
		page.Items = append(page.Items, item)
	}
	return &output[Page[Value]]{page}, nil
}

// ownerState identifies one version of an owner's state.
type ownerState struct {
	id   peer.ID
	root gossipstate.Root
}

// listVisible lists at least o.Limit entries that are not hidden, if there are that many.
func listVisible(ctx context.Context, t *replica.Topic, o replica.ListOptions) (visible []replica.Value, err error) {
	for len(visible) < o.Limit {
		values, err := t.List(ctx, o)
		if err != nil {
			return nil, err
		}
		if len(values) == 0 {
			break
		}
		complete := len(values) < o.Limit
		o.After, o.AfterOwner = values[len(values)-1].Key, values[len(values)-1].Owner
		if values = slices.DeleteFunc(values, func(v replica.Value) bool { return hidden(v.Key, o.Prefix) }); len(visible) == 0 {
			visible = values // usually all of them, which need no copy
		} else {
			visible = append(visible, values...)
		}
		if complete {
			break
		}
	}
	return visible, nil
}

// cursor identifies the last entry of a page. The next page starts after it, even if the state has changed since.
type cursor struct {
	key   string
	owner peer.ID
}

// String encodes c for clients, which treat it as opaque: base64 of the length-prefixed owner ID, followed by the key.
func (c cursor) String() string {
	b := append([]byte{byte(len(c.owner))}, c.owner...)
	return base64.RawURLEncoding.EncodeToString(append(b, c.key...))
}

func parseCursor(s string) (cursor, error) {
	if s == "" {
		return cursor{}, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) < 1 || len(b) < 2+int(b[0]) {
		return cursor{}, invalid("query.cursor", s, "is not a next_cursor of this API")
	}
	key := 1 + int(b[0])
	return cursor{owner: peer.ID(b[1:key]), key: string(b[key:])}, nil
}

// KeyParam holds the parameters of an operation on one key.
type KeyParam struct {
	TopicParam
	Key string `path:"key" doc:"the key: the rest of the path, including slashes"`
}

// GetParams holds the parameters for reading one entry.
type GetParams struct {
	KeyParam
	Owner string `query:"owner" maxLength:"128" doc:"read this owner's entry: peer ID, node name or unique ID suffix; default: the merged view"`
}

type oneInput struct {
	GetParams
	History bool   `query:"history" doc:"return all versions that this node has: values of other owners that lost a conflict, and values that were replaced or deleted"`
	At      string `query:"at" pattern:"^[1-9][0-9]{0,19}$" patternDescription:"decimal digits" doc:"return this version of the entry, if the node still has it"`
	Raw     bool   `query:"raw" doc:"return exactly the bytes of the value, with its stored Content-Type, instead of JSON"`
}

// valueOutput is the response for one key: an entry with its ETag, or the key's history.
type valueOutput struct {
	ETag        string `header:"ETag"`
	ContentType string `header:"Content-Type" hidden:"true"`            // set only for a raw value
	Policy      string `header:"Content-Security-Policy" hidden:"true"` // set only for a raw value
	Body        any
}

func (s *Server) get(ctx context.Context, in *oneInput) (*valueOutput, error) {
	if in.History && in.At != "" {
		return nil, invalid("query.at", in.At, "cannot be combined with history")
	}
	if in.History && in.Raw {
		return nil, invalid("query.raw", "true", "cannot be combined with history")
	}
	owner, err := s.owner(ctx, in.Owner)
	if err != nil {
		return nil, err
	}
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	if in.History || in.At != "" {
		return s.past(ctx, in, owner)
	}
	v, err := t.Get(ctx, in.Key, owner)
	if err == nil && v.Deleted {
		err = replica.ErrNotFound
	}
	if err != nil {
		return nil, s.fail(err, in.Key)
	}
	return in.respond(v), nil
}

// past responds with a key's history, or with one version from it.
func (s *Server) past(ctx context.Context, in *oneInput, owner peer.ID) (*valueOutput, error) {
	at, err := strconv.ParseUint(cmp.Or(in.At, "0"), 10, 64)
	if err != nil {
		return nil, invalid("query.at", in.At, "is not a number below 2^64")
	}
	versions, err := s.node.KeyHistory(ctx, in.Topic, in.Key, owner, gossipstate.Clock(at))
	if err != nil {
		return nil, s.fail(err, in.Key)
	}
	if in.History {
		return &valueOutput{Body: versionsOf(versions)}, nil
	}
	v, ok := versions.At(gossipstate.Clock(at))
	if !ok || v.Deleted {
		detail := fmt.Sprintf("this node does not have version %d of %s", at, clip(in.Key))
		if ok {
			detail = fmt.Sprintf("version %d of %s is a deletion", at, clip(in.Key))
		}
		e := problem(node.CodeNotFound, detail, "p2pnode state history KEY")
		e.Key = clip(in.Key)
		return nil, e
	}
	return in.respond(v), nil
}

func (s *Server) prove(ctx context.Context, in *GetParams) (*output[Proof], error) {
	owner, err := s.owner(ctx, in.Owner)
	if err != nil {
		return nil, err
	}
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	signed, err := t.Prove(ctx, in.Key, owner)
	if err != nil {
		return nil, s.fail(err, in.Key)
	}
	p, err := proofOf(s.node.Info().Network, t.Name(), signed)
	if err != nil {
		return nil, s.fail(err, in.Key)
	}
	return &output[Proof]{p}, nil
}

// WriteParams holds the parameters of PUT and DELETE on a key.
type WriteParams struct {
	KeyParam
	IfMatch     string `header:"If-Match" doc:"write only if the key holds the write with this ETag, or is at this version; in quotes"`
	IfNoneMatch string `header:"If-None-Match" enum:"*" doc:"write only if the key does not exist"`
	Wait        string `query:"wait" pattern:"^(all|[1-9][0-9]{0,4})$" patternDescription:"a number of members, or all" doc:"respond once this many other live holders of the topic have the write: a number, or all"`
	WaitTimeout string `query:"wait_timeout" maxLength:"16" default:"10s" doc:"how long to wait, at most 10m; if it expires or the node stops, the response is 504 not-seen, but the write is kept"`
}

type setInput struct {
	WriteParams
	ContentType string    `header:"Content-Type" maxLength:"255" doc:"stored with the value; if absent or the form type that curl -d sends: text/plain for printable UTF-8, else application/octet-stream"`
	TTL         string    `query:"ttl" maxLength:"16" doc:"time to live, at least 1s, such as 90m; default: no expiry"`
	Expires     time.Time `query:"expires" doc:"time of expiry in RFC 3339, instead of ttl; an entry's expires keeps that entry's expiry"`
	RawBody     []byte
}

type writtenOutput struct {
	ETag string `header:"ETag"`
	Body Written
}

func (s *Server) set(ctx context.Context, in *setInput) (*writtenOutput, error) {
	o := replica.WriteOptions{ContentType: contentType(in.ContentType, in.RawBody), Expires: in.Expires}
	if in.TTL != "" {
		if !in.Expires.IsZero() {
			return nil, invalid("query.ttl", in.TTL, "cannot be combined with expires")
		}
		ttl, err := input.Duration(in.TTL)
		if err != nil || ttl < time.Second {
			return nil, invalid("query.ttl", in.TTL, "is not a duration of at least 1s, such as 90m")
		}
		o.TTL = ttl
	}
	value := bytes.Clone(in.RawBody) // huma reuses the buffer
	return s.write(ctx, &in.WriteParams, o, func(t *replica.Topic, o replica.WriteOptions) (replica.Written, error) {
		return t.Set(ctx, in.Key, value, o)
	})
}

func (s *Server) delete(ctx context.Context, in *WriteParams) (*writtenOutput, error) {
	return s.write(ctx, in, replica.WriteOptions{}, func(t *replica.Topic, o replica.WriteOptions) (replica.Written, error) {
		return t.Delete(ctx, in.Key, o)
	})
}

// write implements the common part of PUT and DELETE: it parses the conditions, calls do, and then waits for
// confirmations.
func (s *Server) write(ctx context.Context, in *WriteParams, o replica.WriteOptions,
	do func(*replica.Topic, replica.WriteOptions) (replica.Written, error),
) (*writtenOutput, error) {
	err := checkWritable(in.Key)
	if err != nil {
		return nil, err
	}
	if o.IfClock, o.IfWrite, err = in.condition(); err != nil {
		return nil, err
	}
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	wait, err := s.beginWait(ctx, in.Topic, in.Wait, in.WaitTimeout, false)
	if err != nil {
		return nil, err
	}
	w, err := do(t, o)
	if errors.Is(err, replica.ErrNotFound) { // like a read, this tells only what the node has received
		return nil, s.withContact(s.fail(err, in.Key), in.Topic)
	}
	if err != nil {
		return nil, s.fail(err, in.Key)
	}
	v, clock := w.Value, Uint64(w.Value.Clock)
	out := &writtenOutput{Body: Written{Value: valueOf(v), PeersSent: w.PeersSent, Warning: s.writeWarning(ctx, in.Topic)}}
	out.ETag = strconv.Quote(out.Body.ETag)
	if wait == nil {
		return out, nil
	}
	effect := replica.Txn{Set: []replica.TxnSet{{Key: v.Key, Value: v.Value}}}
	if v.Deleted {
		effect = replica.Txn{Delete: []string{v.Key}}
	}
	var e *Error
	done := fmt.Sprintf("%s was written as version %d", clip(v.Key), v.Clock)
	if out.Body.Wait, e = wait.awaitEffect(ctx, t, v.Version, effect, done); e != nil {
		e.Version, e.Key = &clock, clip(v.Key)
		return nil, e
	}
	return out, nil
}

// cancelAtClose arranges for cancel to be called when the server stops. Calling release undoes that.
func (s *Server) cancelAtClose(cancel context.CancelFunc) (release func()) {
	done := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		select {
		case <-s.closing:
			cancel()
		case <-done:
		}
	}()
	return func() { close(done); <-ended }
}

// contentType returns the content type to store with a value: the request's, or else one derived from the value.
func contentType(header string, value []byte) string {
	if header != "" && !strings.HasPrefix(header, "application/x-www-form-urlencoded") {
		return header
	}
	if printable(value) {
		return "text/plain"
	}
	return "application/octet-stream"
}

type digestInput struct {
	TopicParam
	All bool `query:"all" doc:"query every live holder of the topic and compare the digests"`
}

func (s *Server) digest(ctx context.Context, in *digestInput) (*output[Agreements], error) {
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	own, err := t.Digest(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	if !in.All {
		return &output[Agreements]{Agreements{Digest: digestOf(own)}}, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.cancelAtClose(cancel)()
	answers, err := t.Ask(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	members, err := s.node.Replica().Members(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	names := make(map[peer.ID]string, len(members))
	for _, m := range members {
		names[m.ID] = m.Name
	}
	if own, err = t.Digest(ctx); err != nil { // read it again, so that it is as recent as the members' responses
		return nil, s.fail(err, "")
	}
	all := agreementsOf(own, answers, names)
	all.Warning = cmp.Or(contactWarning(s.topicOrNil(in.Topic)), disputeWarning(own, answers))
	return &output[Agreements]{all}, nil
}
