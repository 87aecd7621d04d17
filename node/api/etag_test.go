package api_test

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/client"
)

// otherWrite is the ETag of a concurrent write of version 1.
const otherWrite = "1-0123456789abcdef"

func TestIfMatchNamesOneWrite(t *testing.T) {
	t.Parallel()
	_, c, _ := realNode(t)
	ctx := t.Context()
	first, err := c.Set(ctx, "k", []byte("1"), WriteOptions{})
	require.NoError(t, err)
	listed, err := c.WithoutValues().List(ctx, ListOptions{Prefix: "k"})
	require.NoError(t, err)
	require.Equal(t, first.ETag, listed[0].ETag)

	for etag, code := range map[string]string{
		otherWrite: node.CodeVersionConflict, "2" + first.ETag[1:]: node.CodeVersionConflict,
		"1-": node.CodeValidation, "1-abc": node.CodeValidation, "1-0000000000000000": node.CodeValidation,
		"0" + first.ETag[1:]: node.CodeValidation, `""`: node.CodeValidation, "1\n": node.CodeValidation,
	} {
		_, err = c.Set(ctx, "k", nil, WriteOptions{IfMatch: etag})
		require.Equal(t, code, codeOf(t, err), etag)
		_, err = c.Delete(ctx, "k", WriteOptions{IfMatch: etag})
		require.Equal(t, code, codeOf(t, err), etag)
	}
	_, err = c.Set(ctx, "k", nil, WriteOptions{IfMatch: first.ETag, IfVersion: new(uint64(1))})
	require.ErrorContains(t, err, "mutually exclusive")

	second, err := c.Set(ctx, "k", []byte("2"), WriteOptions{IfMatch: first.ETag})
	require.NoError(t, err)
	_, err = c.Delete(ctx, "k", WriteOptions{IfMatch: strconv.Quote(second.ETag)})
	require.NoError(t, err)
}

func TestLightClientNamesOneWrite(t *testing.T) {
	t.Parallel()
	c, _ := lightClient(t)
	ctx := t.Context()
	_, err := c.Set(ctx, "k", []byte("1"), client.WriteOptions{})
	require.NoError(t, err)
	listed, err := c.List(ctx, "k")
	require.NoError(t, err)
	require.Regexp(t, "^1-", listed[0].ETag)
	read := client.WriteOptions{IfMatch: listed[0].ETag}

	_, err = c.Set(ctx, "k", nil, client.WriteOptions{IfMatch: otherWrite})
	require.Equal(t, node.CodeVersionConflict, client.Code(err))
	require.Equal(t, node.CodeBadUsage, client.Code(c.Apply(ctx, client.Batch{Delete: []string{"k"}}, read)))
	require.NoError(t, c.Delete(ctx, "k", read))
}
