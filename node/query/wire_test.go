package query

import (
	"bytes"
	"encoding/hex"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// vectors returns the rows of the table of vectors in section 28 of the protocol.
func vectors(t testing.TB) map[string][]byte {
	text, err := os.ReadFile("../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## 28 Queries\n")
	section, _, _ = strings.Cut(section, "\n## ")
	all := map[string][]byte{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([^|]+) \\| `([0-9a-f ]+)` \\|$").FindAllStringSubmatch(section, -1) {
		all[row[1]], err = hex.DecodeString(strings.ReplaceAll(row[2], " ", ""))
		require.NoError(t, err)
	}
	require.Len(t, all, 11)
	return all
}

func TestVectorsOfTheProtocol(t *testing.T) {
	const id = 0x0102030405060708
	requests := map[string]request{
		"ask `load`, payload `5m`, 15 s": {kindAsk, id, 15 * time.Second, "load", []byte("5m")},
		"collect, 1 s":                   {kind: kindCollect, id: id, timeout: time.Second},
	}
	responses := map[string]response{
		"answer `0.42`": {"", []byte("0.42")}, "pending": {pending, []byte{}}, "denied, `no`": {Denied, []byte("no")},
	}
	for name, data := range vectors(t) {
		req, reqErr := readRequest(bytes.NewReader(data))
		resp, respErr := readResponse(bytes.NewReader(data))
		switch want, isRequest := requests[name]; {
		case strings.HasPrefix(name, "invalid request"):
			require.ErrorIs(t, reqErr, errMalformed, name)
		case strings.HasPrefix(name, "invalid response"):
			require.ErrorIs(t, respErr, errMalformed, name)
		case isRequest:
			require.NoError(t, reqErr, name)
			require.Equal(t, want, req)
			require.Equal(t, data, want.encode())
		default:
			require.NoError(t, respErr, name)
			require.Equal(t, responses[name], resp, name)
			require.Equal(t, data, resp.encode())
		}
	}
}

func FuzzRequest(f *testing.F) {
	for _, data := range vectors(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := readRequest(bytes.NewReader(data))
		if err != nil {
			return
		}
		require.True(t, bytes.HasPrefix(data, r.encode()), "a request has one encoding")
		if r.kind == kindAsk {
			require.NoError(t, Check(r.name, r.payload, Options{Timeout: r.timeout}))
		}
	})
}

func FuzzResponse(f *testing.F) {
	for _, data := range vectors(f) {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := readResponse(bytes.NewReader(data)); err == nil {
			require.True(t, bytes.HasPrefix(data, r.encode()), "a response has one encoding")
			require.LessOrEqual(t, len(r.body), MaxPayload)
		}
		// Whatever a responder returns as an error, the asker can read the response.
		_, err := readResponse(bytes.NewReader(refusal(Failed, string(data)).encode()))
		require.NoError(t, err)
	})
}
