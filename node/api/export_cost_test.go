package api_test

// These tests check that a wrong or large export or backup costs a node little.

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// endless repeats a text, and counts the bytes that were read.
type endless struct {
	text   string
	read   int
	onRead func()
}

func (e *endless) Read(p []byte) (int, error) {
	if e.onRead != nil {
		e.onRead()
	}
	n := copy(p, e.text[e.read%len(e.text):])
	e.read += n
	return n, nil
}

func TestEndlessInputIsRefusedAtItsLimit(t *testing.T) {
	t.Parallel()
	head := lines(exportOf(t, inParts(t)))[0]
	for _, tt := range []struct {
		what, start, repeated, want string
		limit                       int
	}{
		{"JSON with the word updates", "{\n  \"a\": \"updates\",\n", "  \"b\": \"c\",\n", "is longer than 4 MiB", 4 << 20},
		{"blank lines in an object", "{\n ", "\n", "is longer than 4 MiB", 4 << 20},
		{"quotes", "", `"`, "is longer than 4 MiB", 4 << 20},
		{"one update", `{"updates":["`, "A", "has an update that is longer than 4 MiB", 4 << 20},
		{"updates", `{"updates":[`, `"` + strings.Repeat("A", 1<<10) + `",`, "is longer than 128 MiB", 128 << 20},
		{"long lines", "", strings.Repeat("x", 1<<20) + "\n", "the rest was not read", 32 << 20},
	} {
		rest := &endless{text: strings.Repeat(tt.repeated, 1+4096/len(tt.repeated))}
		_, bad, err := readExport(io.MultiReader(strings.NewReader(head+tt.start), rest))
		require.NoError(t, err, tt.what)
		require.Contains(t, bad[len(bad)-1], tt.want, tt.what)
		require.Less(t, rest.read, tt.limit+2<<20, tt.what)
	}
}

func TestImportStopsReadingWhenTheClientLeaves(t *testing.T) {
	t.Parallel()
	export := lines(exportOf(t, inParts(t)))
	s, err := New(labNode(t, "n1"), config(t, "unix:none"))
	require.NoError(t, err)
	ctx, leave := context.WithCancel(t.Context())
	rest := &endless{text: strings.Replace(export[1], `"version":"1"`, `"version":"2"`, 1), onRead: leave}
	body := io.MultiReader(strings.NewReader(export[0]), rest)
	response := &goneResponse{httptest.NewRecorder()}
	handlerOf(s).ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/import", body))
	require.Positive(t, rest.read)
	require.Less(t, rest.read, 1<<20)
}

// goneResponse is the response to a client that has left.
type goneResponse struct{ http.ResponseWriter }

func (goneResponse) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestSmallNodeTakesOnlyWhatFitsOfALargeOwner(t *testing.T) {
	t.Parallel()
	start := func(memory int) *Client {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.DataDir, cfg.State.MaxMemory = t.TempDir(), memory
		n, client, run := serveReal(t, cfg)
		run()
		<-n.Ready()
		return client
	}
	large, small, ctx := start(64), start(4), t.Context()
	address, err := large.Node(ctx)
	require.NoError(t, err)
	_, err = small.Connect(ctx, address.Addrs[0]) // a plain import takes only the export of its own network
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		members, err := small.Members(ctx, MemberFilter{})
		return err == nil && len(members) == 2
	}, time.Minute, 10*time.Millisecond)
	txn := Txn{Set: []TxnSet{NewTxnSet("app/color", []byte("teal"))}}
	for i := range 100 {
		txn.Set = append(txn.Set, NewTxnSet(fmt.Sprint("images/", i), make([]byte, wire.MaxValue)))
	}
	_, err = large.Transact(ctx, txn, TxnOptions{})
	require.NoError(t, err)
	var export, backup bytes.Buffer
	require.NoError(t, large.Export(ctx, "", &export))
	_, err = large.Backup(ctx, &backup)
	require.NoError(t, err)

	imported, err := small.Import(ctx, bytes.NewReader(export.Bytes()), true)
	require.NoError(t, err)
	require.Equal(t, 1, imported.Refused)
	require.Contains(t, imported.Problems[0].Detail, "needs 7 MiB, and does not fit")
	_, err = small.Adopt(ctx, bytes.NewReader(export.Bytes()), replica.AdoptOptions{})
	require.ErrorContains(t, err, "memory of 4 MiB")
	_, err = small.Restore(ctx, bytes.NewReader(backup.Bytes()), RestoreOptions{})
	require.ErrorContains(t, err, "memory of 4 MiB")

	adopted, err := small.Adopt(ctx, &export, replica.AdoptOptions{Prefix: "app/", DryRun: true})
	require.NoError(t, err)
	require.Equal(t, 1, adopted.Adopted.Written)
	_, err = small.Restore(ctx, bytes.NewReader(backup.Bytes()), RestoreOptions{NoKeys: true})
	require.NoError(t, err)
	_, err = small.Restore(ctx, &backup, RestoreOptions{Prefix: "app/"})
	require.NoError(t, err)
	values, err := small.Snapshot(ctx, "app/")
	require.NoError(t, err)
	require.Len(t, values, 1)
	require.Equal(t, "teal", string(values[0].Value))
}
