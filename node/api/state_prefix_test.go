package api_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

func TestDeletePrefixIsOneWriteAndSkipsReservedKeys(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	ctx := t.Context()
	topic, err := n.Topic("")
	require.NoError(t, err)
	for _, key := range []string{"w/a", "w/b", "w/gone", "work/x", "~/mine", "~/.p2pnode/x", "other"} {
		_, err := topic.Set(ctx, key, []byte("v"), replica.WriteOptions{})
		require.NoError(t, err)
	}
	_, err = client.Delete(ctx, "w/gone", WriteOptions{})
	require.NoError(t, err)

	own, err := client.DeletePrefix(ctx, "~", DeletePrefixOptions{DryRun: true})
	require.NoError(t, err)
	require.Equal(t, DeletedKeys{Keys: []string{"~/mine"}, DryRun: true}, own)
	deleted, err := client.DeletePrefix(ctx, "w", DeletePrefixOptions{Wait: "all"})
	require.NoError(t, err)
	require.Equal(t, []string{"w/a", "w/b"}, deleted.Keys)
	require.NotNil(t, deleted.Wait)

	entries, err := client.List(ctx, ListOptions{Prefix: "w/", Tombstones: true})
	require.NoError(t, err)
	require.True(t, entries[0].Deleted && entries[1].Deleted)
	require.Equal(t, entries[0].OwnerVersion, entries[1].OwnerVersion)
	for _, key := range []string{"work/x", "~/mine", "other"} {
		_, err := client.Get(ctx, key, "")
		require.NoError(t, err, key)
	}

	_, err = client.DeletePrefix(ctx, "", DeletePrefixOptions{})
	require.Equal(t, node.CodeValidation, codeOf(t, err))
	_, err = client.WithTopic("members").DeletePrefix(ctx, "node.", DeletePrefixOptions{})
	require.Equal(t, node.CodeReservedKey, codeOf(t, err))
}

func TestDeletePrefixInSteps(t *testing.T) {
	t.Parallel()
	_, client, _ := realNode(t)
	_, err := client.Transact(t.Context(), Txn{Set: []TxnSet{{Key: "w/a"}, {Key: "w/b"}, {Key: "w/c"}, {Key: "w/d"}}}, TxnOptions{})
	require.NoError(t, err)
	deleted, err := client.DeletePrefix(t.Context(), "w/", DeletePrefixOptions{After: "w/a", Limit: 2, Wait: "all"})
	require.NoError(t, err)
	require.Equal(t, []string{"w/b", "w/c"}, deleted.Keys)
	left, err := client.DeletePrefix(t.Context(), "w/", DeletePrefixOptions{DryRun: true})
	require.NoError(t, err)
	require.Equal(t, []string{"w/a", "w/d"}, left.Keys)
}

func TestRawValue(t *testing.T) {
	t.Parallel()
	n, client, _ := realNode(t)
	topic, err := n.Topic("")
	require.NoError(t, err)
	get := func(path string) answer {
		return rawOn(t, "unix", strings.TrimPrefix(client.Addr(), "unix:"), "GET", "/v1/state/"+path, "")
	}
	for _, c := range []struct{ value, stored, sent string }{
		{"\x00\xff\r\n", "image/png", "image/png"},
		{"<script>", "text/html; charset=utf-8", "text/html; charset=utf-8"},
		{"text", "text/html\r\nSet-Cookie: a=b", "text/plain; charset=utf-8"},
		{"\x00", "", "application/octet-stream"},
		{"", "text/plain", "text/plain; charset=utf-8"},
	} {
		w, err := topic.Set(t.Context(), "k", []byte(c.value), replica.WriteOptions{ContentType: c.stored})
		require.NoError(t, err)
		for _, query := range []string{"?raw", "?raw=true"} {
			a := get("k" + query)
			require.Equal(t, c.value, a.body)
			require.Equal(t, c.sent, a.header.Get("Content-Type"))
			require.Equal(t, fmt.Sprintf(`"%d-%016x"`, w.Value.Clock, w.Value.WriteID()), a.header.Get("ETag"))
			require.Contains(t, a.header.Get("Content-Security-Policy"), "sandbox")
		}
	}
	require.Equal(t, "<script>", get("k?raw&at=2").body)
	require.Equal(t, "application/json", get("k?raw=false").header.Get("Content-Type"))
	require.Equal(t, node.CodeValidation, get("k?raw&history=true").problem(t).Code)
	require.Equal(t, http.StatusNotFound, get("absent?raw").problem(t).Status)
}
