package nonce

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzParsePayload(f *testing.F) {
	f.Add(" 00ff\n")
	f.Add("0")
	f.Fuzz(func(t *testing.T, text string) {
		b, err := ParsePayload(text)
		if err != nil {
			return
		}
		again, err := ParsePayload(hex.EncodeToString(b))
		require.NoError(t, err)
		require.Equal(t, b, again)
		require.LessOrEqual(t, 2*len(b), len(text))
	})
}
