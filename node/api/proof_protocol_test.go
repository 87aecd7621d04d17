package api_test

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	. "github.com/p2pnode/p2pnode/node/api"
)

// The example proof in PROTOCOL.md must verify, have the documented fields, and match what a node would write.
func TestExampleProofInProtocolVerifies(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	shown := regexp.MustCompile("(?s)```json\n(\\{\n  \"schema\": \"p2pnode.proof/v1\".*?)```").FindSubmatch(page)
	require.NotNil(t, shown)
	decoder := json.NewDecoder(strings.NewReader(string(shown[1])))
	decoder.DisallowUnknownFields()
	var p Proof
	require.NoError(t, decoder.Decode(&p))
	verified, err := p.Verify()
	require.NoError(t, err)
	require.Equal(t, "size", verified.Key)
	require.Len(t, p.Path, 2)

	written, err := json.Marshal(p)
	require.NoError(t, err)
	require.JSONEq(t, string(shown[1]), string(written))
}
