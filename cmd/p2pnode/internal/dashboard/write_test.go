package dashboard

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestWritingAnywayKeepsTheCurrentTypeUnlessItRestores(t *testing.T) {
	_, c := serveKeys(t, nodeWithKeys(t, []string{"other"}))
	for _, key := range []string{"edited", "restored"} {
		_, err := c.Set(t.Context(), key, []byte("theirs"), api.WriteOptions{ContentType: "text/x-current"})
		require.NoError(t, err)
	}
	for key, want := range map[string]string{"edited": "text/x-current", "restored": "text/x-sent", "absent": "text/x-sent"} {
		written, err := writeKey(t.Context(), c, action{
			Name: "set", Key: key, Data: []byte("mine"), ContentType: "text/x-sent", IfMatch: "7", Anyway: true, Restore: key == "restored",
		})
		require.NoError(t, err, key)
		require.Equal(t, "mine", string(written.Value), key)
		require.Equal(t, want, written.ContentType, key)
	}
}
