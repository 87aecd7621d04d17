package client

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Batch is an atomic write of several keys. A key may be in Set or in Delete, but not in both.
type Batch struct {
	If     map[string]uint64 // the versions that keys must have, as for WriteOptions.IfVersion
	Set    map[string][]byte
	Delete []string // absent keys are ignored
}

type txn struct {
	If     []txnCondition `json:"if,omitempty"`
	Set    []txnSet       `json:"set,omitempty"`
	Delete []string       `json:"delete,omitempty"`
}

type txnCondition struct {
	Key     string `json:"key"`
	Version uint64 `json:"version,string"`
}

type txnSet struct {
	Key      string `json:"key"`
	Value    string `json:"value"`
	Encoding string `json:"encoding"`
	TTL      string `json:"ttl,omitempty"`
}

// Apply writes all of a batch or nothing.
func (c *Client) Apply(ctx context.Context, b Batch, o WriteOptions) error {
	if o.IfVersion != nil || o.IfMatch != "" {
		return newError(apiclient.CodeBadUsage, nil, "WriteOptions.IfVersion and IfMatch do not apply to a batch", "use Batch.If")
	}
	t := txn{Delete: b.Delete}
	conditioned, set := slices.Sorted(maps.Keys(b.If)), slices.Sorted(maps.Keys(b.Set))
	for _, key := range slices.Concat(conditioned, set, b.Delete) {
		if !utf8.ValidString(key) { // package json would change it to another key
			return newError("bad-key", nil, fmt.Sprintf("the key %q is not UTF-8", key), "encode binary keys as hex")
		}
	}
	for _, key := range conditioned {
		t.If = append(t.If, txnCondition{key, b.If[key]})
	}
	for _, key := range set {
		value := base64.StdEncoding.EncodeToString(b.Set[key])
		t.Set = append(t.Set, txnSet{key, value, "base64", apiclient.DurationParam(o.TTL)})
	}
	return c.call(ctx, request{method: http.MethodPost, path: "/v1/txn", query: c.params("wait", o.Wait), json: t}, nil)
}
