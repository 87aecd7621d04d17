package api

// This file holds POST /v1/txn, which writes several keys atomically, and its client.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// MaxTxnBytes limits the JSON of one Txn. That holds 32 MiB of values in base64, under replica.MaxTxnKeys of the longest keys.
const MaxTxnBytes = 80 << 20

const (
	txnPath   = "/v1/txn"
	splitHint = "nothing was written; split the keys by prefix into several writes"
)

// Txn is one atomic write of several keys. A key may appear only once in Set and Delete together.
type Txn struct {
	If     []TxnCondition `json:"if,omitempty" doc:"conditions that must all hold; they are checked against this node's copy only"`
	Set    []TxnSet       `json:"set,omitempty" doc:"values to write; a key that already has its value is not rewritten, unless it has or gets a ttl"`
	Delete []string       `json:"delete,omitempty" doc:"keys to delete; absent ones are ignored"`
	Prune  string         `json:"prune,omitempty" minLength:"1" maxLength:"256" doc:"also delete the shared keys, and this node's own ~/ keys, that begin with this text and are not in set"`
}

// TxnCondition requires that a key is at a version.
type TxnCondition struct {
	Key     string `json:"key" minLength:"1"`
	Version Uint64 `json:"version" doc:"the key's version; 0 if the key must not exist"`
}

// TxnSet is one value of a Txn.
type TxnSet struct {
	Key         string `json:"key"`
	Value       string `json:"value"`
	Encoding    string `json:"encoding,omitempty" enum:"text,base64" doc:"of value; default: text"`
	ContentType string `json:"content_type,omitempty" maxLength:"255" doc:"default: text/plain for printable UTF-8, else application/octet-stream"`
	TTL         string `json:"ttl,omitempty" maxLength:"16" doc:"time to live, at least 1s, such as 90m; default: no expiry"`
}

// NewTxnSet returns the TxnSet for a value that may be binary. Text also gets base64 if escaping it would take much more space.
func NewTxnSet(key string, value []byte) TxnSet {
	escapes := 0
	for _, escaped := range []string{`"`, `\`, "\n", "\r", "\t", "\u2028", "\u2029"} {
		escapes += len(escaped) * bytes.Count(value, []byte(escaped)) // JSON doubles each
	}
	if printable(value) && escapes <= len(value)/3+len(`,"encoding":"base64"`) {
		return TxnSet{Key: key, Value: string(value)}
	}
	return TxnSet{Key: key, Value: base64.StdEncoding.EncodeToString(value), Encoding: "base64"}
}

// TxnResult lists, in sorted order, the keys that a Txn has changed.
type TxnResult struct {
	Created   []string `json:"created"`
	Updated   []string `json:"updated"`
	Deleted   []string `json:"deleted"`
	Unchanged int      `json:"unchanged" doc:"number of keys that already had their value"`
	DryRun    bool     `json:"dry_run" doc:"nothing was written; the lists show what would change"`
	PeersSent int      `json:"peers_sent" doc:"number of peers that this node sends changes to"`
	Wait      *Wait    `json:"wait,omitempty" doc:"set if the request asked to wait and this node has ever written to the topic"`
	Warning   *Problem `json:"warning,omitempty" doc:"why the write may not reach other nodes"`
}

type txnInput struct {
	TopicParam
	DryRun      bool   `query:"dry_run" doc:"make all checks and list the changes, but write nothing"`
	Wait        string `query:"wait" pattern:"^(all|[1-9][0-9]{0,4})$" patternDescription:"a number of members, or all" doc:"respond once this many other live holders of the topic have the write: a number, or all"`
	WaitTimeout string `query:"wait_timeout" maxLength:"16" default:"10s" doc:"how long to wait, at most 10m; if it expires or the node stops, the response is 504 not-seen, but the write is kept"`
	Body        Txn
}

func (s *Server) registerTxn(api huma.API) {
	op := operation(api, http.MethodPost, txnPath, "state-txn", "Set and delete several keys atomically, if conditions hold on this node")
	op.Description = fmt.Sprintf("A transaction may have up to %d keys, and %d MiB as JSON, or a third of state.max_memory if that is less.", replica.MaxTxnKeys, MaxTxnBytes>>20)
	op.MaxBodyBytes = MaxTxnBytes
	route(api, op, s.txn)
}

func (s *Server) txn(ctx context.Context, in *txnInput) (*output[TxnResult], error) {
	if err := checkKeys(ctx, in.Body.keys()); err != nil {
		return nil, err
	}
	txn, err := in.Body.parse()
	if err != nil {
		return nil, err
	}
	txn.DryRun = in.DryRun
	wait, err := s.beginWait(ctx, in.Topic, in.Wait, in.WaitTimeout, in.DryRun)
	if err != nil {
		return nil, err
	}
	t, r, err := s.transact(ctx, in.Topic, txn)
	if err != nil {
		return nil, err
	}
	out := TxnResult{
		Created: append([]string{}, r.Created...), Updated: append([]string{}, r.Updated...), Deleted: append([]string{}, r.Deleted...),
		Unchanged: r.Unchanged, DryRun: in.DryRun, PeersSent: r.PeersSent,
	}
	if !in.DryRun {
		out.Warning = s.writeWarning(ctx, in.Topic)
	}
	if wait != nil && r.Version > 0 { // also without a change: this may be the retry of a wait that timed out
		var unseen *Error
		if out.Wait, unseen = wait.awaitEffect(ctx, t, r.Version, txn, "the batch was written"); unseen != nil {
			return nil, unseen
		}
	}
	return &output[TxnResult]{out}, nil
}

// transact runs txn on the named topic.
func (s *Server) transact(ctx context.Context, topic string, txn replica.Txn) (t *replica.Topic, r replica.TxnResult, err error) {
	if t, err = s.node.Topic(topic); err == nil {
		r, err = t.Transact(ctx, txn)
	}
	var conflict *replica.ConflictError
	var tooLarge *gossipstate.ValueTooLargeError
	switch {
	case errors.Is(err, replica.ErrTxnTooLarge):
		err = problem(node.CodeValueTooLarge, err.Error(), splitHint)
	case errors.As(err, &conflict):
		err = s.fail(err, conflict.Key)
	case errors.As(err, &tooLarge):
		err = s.fail(err, tooLarge.Key)
	case err != nil:
		err = s.fail(err, "")
	}
	return t, r, err
}

func (x *Txn) parse() (txn replica.Txn, err error) {
	txn = replica.Txn{Set: make([]replica.TxnSet, len(x.Set)), Delete: x.Delete, Prune: x.Prune}
	for _, c := range x.If {
		txn.If = append(txn.If, replica.Condition{Key: c.Key, Clock: gossipstate.Clock(c.Version)})
	}
	for _, key := range x.Delete {
		if err := checkWritable(key); err != nil {
			return txn, err
		}
	}
	for i := range x.Set {
		if txn.Set[i], err = x.Set[i].parse(i); err != nil {
			return txn, err
		}
	}
	return txn, nil
}

// parse converts element i of Txn.Set.
func (s *TxnSet) parse(i int) (set replica.TxnSet, err error) {
	set = replica.TxnSet{Key: s.Key, Value: []byte(s.Value), TypeGuessed: s.ContentType == ""}
	if s.Encoding == "base64" {
		if set.Value, err = base64.StdEncoding.DecodeString(s.Value); err != nil {
			return set, invalid(fmt.Sprintf("body.set[%d].value", i), s.Value, "is not base64")
		}
	}
	if s.TTL != "" {
		if set.TTL, err = input.Duration(s.TTL); err != nil || set.TTL < time.Second {
			return set, invalid(fmt.Sprintf("body.set[%d].ttl", i), s.TTL, "is not a duration of at least 1s, such as 90m")
		}
	}
	set.ContentType = cmp.Or(s.ContentType, contentType("", set.Value))
	return set, checkWritable(s.Key)
}

// keys returns every key that x names, and the prefix to prune.
func (x *Txn) keys() []string {
	keys := append(list(x.Set, func(s TxnSet) string { return s.Key }), x.Delete...)
	for _, c := range x.If {
		keys = append(keys, c.Key)
	}
	if x.Prune != "" {
		keys = append(keys, x.Prune)
	}
	return keys
}

// TxnOptions are the options of Transact. The zero value writes and does not wait.
type TxnOptions struct {
	DryRun      bool          // only list the changes
	Wait        string        // as in WriteOptions
	WaitTimeout time.Duration // as in WriteOptions
}
