package api

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// A cursor that is taken names the same place when it is given out again.
func FuzzParseCursor(f *testing.F) {
	f.Add(cursor{key: "color", owner: "owner"}.String())
	f.Add("_wA")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseCursor(text)
		if err != nil || text == "" {
			return
		}
		again, err := parseCursor(c.String())
		require.NoError(t, err)
		require.Equal(t, c, again)
	})
}

// A stream has the same events however the network cuts it, and none of them has a client crash.
func FuzzReadEvents(f *testing.F) {
	f.Add("id: 7\nevent: " + EventPut + "\ndata: {\"key\":\ndata: \"color\"}\n\n: comment\n\nevent: " + EventGap + "\ndata: {}\n\n")
	read := func(r io.Reader) (all []rawEvent) {
		for raw, err := range apiclient.ReadEvents(r) {
			if err == nil {
				_, _ = stateEvent(raw) // an error is as good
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
