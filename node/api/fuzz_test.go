package api_test

import (
	"bytes"
	"encoding/base64"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// A cursor that is accepted names the same position when it is encoded again.
func FuzzParseCursor(f *testing.F) {
	f.Add(base64.RawURLEncoding.EncodeToString([]byte("\x05ownercolor")))
	f.Add("_wA")
	f.Fuzz(func(t *testing.T, text string) {
		encoded, err := whitebox.ReencodeCursor(text)
		if err != nil || text == "" {
			return
		}
		again, err := whitebox.ReencodeCursor(encoded)
		require.NoError(t, err)
		require.Equal(t, encoded, again)
	})
}

// FuzzReadEvents checks that a stream yields the same events however it is split into reads, and that no event makes
// the client panic.
func FuzzReadEvents(f *testing.F) {
	f.Add("id: 7\nevent: " + EventPut + "\ndata: {\"key\":\ndata: \"color\"}\n\n: comment\n\nevent: " + EventGap + "\ndata: {}\n\n")
	read := func(r io.Reader) (all []apiclient.Event) {
		for raw, err := range apiclient.ReadEvents(r) {
			if err == nil {
				_ = whitebox.Decode(raw.Data, new(Change)) // it may fail, but must not panic
				_ = whitebox.Decode(raw.Data, new(Gap))
				raw.Data = bytes.Clone(raw.Data)
				all = append(all, raw)
			}
		}
		return all
	}
	f.Fuzz(func(t *testing.T, stream string) {
		require.Equal(t, read(strings.NewReader(stream)), read(iotest.OneByteReader(strings.NewReader(stream))))
	})
}
