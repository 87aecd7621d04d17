package api_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

func TestTxnWritesAllOrNothing(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	ctx := t.Context()
	for _, key := range []string{"same", "old"} {
		_, err := client.Set(ctx, key, []byte("1"), WriteOptions{ContentType: "application/json"})
		require.NoError(t, err)
	}
	txn := Txn{
		If:     []TxnCondition{{"same", 1}, {"binary", 0}},
		Set:    []TxnSet{{Key: "same", Value: "1"}, NewTxnSet("binary", []byte{0xff}), {Key: "lease", TTL: "1h"}},
		Delete: []string{"old"},
	}
	for bad, code := range map[TxnSet]string{
		{Key: "~/.p2pnode/x"}:  node.CodeReservedKey,
		{Key: "old"}:           node.CodeBadKey,
		{Key: "\xff"}:          node.CodeBadKey,
		{Key: "k", TTL: "1ms"}: node.CodeValidation,
		{Key: "k", Value: "?", Encoding: "base64"}:    node.CodeValidation,
		NewTxnSet("k", make([]byte, wire.MaxValue+1)): node.CodeValueTooLarge,
	} {
		_, err := client.Transact(ctx, Txn{Set: append([]TxnSet{bad}, txn.Set...), Delete: txn.Delete}, TxnOptions{})
		require.Equal(t, code, codeOf(t, err))
	}
	r, err := client.Transact(ctx, txn, TxnOptions{Wait: "all"})
	require.NoError(t, err)
	require.NotNil(t, r.Wait)
	require.Equal(t, TxnResult{Created: []string{"binary", "lease"}, Updated: []string{}, Deleted: []string{"old"}, Unchanged: 1, Wait: r.Wait}, r)
	values, err := client.Snapshot(ctx, "")
	require.NoError(t, err)
	require.Equal(t, []byte{0xff}, values[0].Value)
	require.False(t, values[1].Expires.IsZero())

	_, err = client.Transact(ctx, txn, TxnOptions{})
	require.Equal(t, node.CodeVersionConflict, codeOf(t, err))
	require.ErrorContains(t, err, "binary is at version 1")
}

// beforeLaterPages is a transport that calls hook before each request for a page other than the first.
type beforeLaterPages struct {
	http.RoundTripper
	hook func()
}

func (b beforeLaterPages) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Has("cursor") {
		b.hook()
	}
	return b.RoundTripper.RoundTrip(r)
}

func TestSnapshotIsWholeWhenABatchArrivesBetweenPages(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	write := func(value string) {
		var txn Txn
		for i := range listPage + 1 {
			txn.Set = append(txn.Set, TxnSet{Key: fmt.Sprint(i), Value: value})
		}
		_, err := client.Transact(t.Context(), txn, TxnOptions{})
		require.NoError(t, err)
	}
	write("old")
	reader := *client
	conn := whitebox.ConnOf(&reader)
	conn.HTTP = &http.Client{Transport: beforeLaterPages{conn.HTTP.Transport, func() { write("new") }}}
	values, err := reader.Snapshot(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, values, listPage+1)
	for _, v := range values {
		require.Equal(t, "new", string(v.Value))
	}
}

// The limit of a file of keys is 32 MiB, however much its values grow in JSON.
func TestValuesGrowByAtMostAThirdInATxn(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	conn := whitebox.ConnOf(client)
	last := &lastPost{RoundTripper: conn.HTTP.Transport}
	conn.HTTP.Transport = last
	for _, text := range []string{"<", `"`, "\n", "\u2028", "\x00", "a"} {
		value := []byte(strings.Repeat(text, 60_000/len(text)))
		_, err := client.Transact(t.Context(), Txn{Set: []TxnSet{NewTxnSet("k", value)}}, TxnOptions{})
		require.NoError(t, err)
		require.Less(t, last.bytes, int64(80_100), "%q", text)
		values, err := client.Snapshot(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, value, values[0].Value)
	}
}

// lastPost is a transport that records the size of the latest request.
type lastPost struct {
	http.RoundTripper
	bytes int64
}

func (l *lastPost) RoundTrip(r *http.Request) (*http.Response, error) {
	l.bytes = r.ContentLength
	return l.RoundTripper.RoundTrip(r)
}
