package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/node"
)

// DeletePrefix deletes, in one atomic write, the shared keys and the node's own ~/ keys that begin with prefix, which must not be
// empty. It is not an error if there are none.
func (c *Client) DeletePrefix(ctx context.Context, prefix string, o DeletePrefixOptions) (DeletedKeys, error) {
	query := c.params("prefix", prefix, "after", o.After, "wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	if o.Limit > 0 {
		query.Set("limit", strconv.Itoa(o.Limit))
	}
	if o.DryRun {
		query.Set("dry_run", "true")
	}
	return call[DeletedKeys](ctx, c, http.MethodDelete, "/v1/state", query)
}

// Transact writes txn atomically. If a condition does not hold on the node, the error has the code version-conflict.
func (c *Client) Transact(ctx context.Context, txn Txn, o TxnOptions) (TxnResult, error) {
	for _, key := range txn.keys() {
		if !utf8.ValidString(key) { // JSON would turn it into another key
			return TxnResult{}, problem(node.CodeBadKey, fmt.Sprintf("key %q: it is not UTF-8", clip(key)), "")
		}
	}
	var body bytes.Buffer
	encoder := json.NewEncoder(&body)
	encoder.SetEscapeHTML(false) // it would take six bytes for each < and >
	if err := encoder.Encode(txn); err != nil {
		return TxnResult{}, err
	}
	if body.Len() > MaxTxnBytes {
		return TxnResult{}, problem(node.CodeValueTooLarge, fmt.Sprintf("the transaction takes more than %d MiB as JSON", MaxTxnBytes>>20), splitHint)
	}
	query := c.params("wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	if o.DryRun {
		query.Set("dry_run", "true")
	}
	req, err := c.request(ctx, http.MethodPost, txnPath, query, body.Bytes())
	if err != nil {
		return TxnResult{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	return do[TxnResult](c, req)
}
