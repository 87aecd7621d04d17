package fsm

import (
	"encoding/hex"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// vectors returns the encodings of section 31 of PROTOCOL.md by name. They come from one short history.
func vectors(t testing.TB) map[string][]byte {
	group, s := Group{0: 0xaa, 15: 0xbb}, New()
	open := Request{Op: Open, Nonce: 300, TTL: 10 * time.Second}
	acquire := Request{Op: Acquire, Session: 5, Name: "job", Value: []byte("v"), Wait: time.Second}
	send := Request{Op: Append, Batch: BatchID{2, 3}, Messages: []Message{{Name: "e", Payload: []byte("hi"), ID: "k", Lock: "job", Token: 6}}}
	s.Apply(5, Entry(peerOf(1), testTime, open.Encode()))
	s.Apply(6, Entry(peerOf(1), testTime, acquire.Encode()))
	entry := Entry(peerOf(1), testTime, send.Encode())
	result := s.Apply(7, entry)
	result.Reply.Group = group
	records, err := result.Batch.Records(entry)
	require.NoError(t, err)
	return map[string][]byte{
		"open": open.Encode(), "acquire": acquire.Encode(), "entry": entry, "reply": result.Reply.Encode(),
		"bucket":   (&Bucket{group, 7, s.Holders("")}).Encode(),
		"segment":  (&LogValue{group, Segment{0, records}}).Encode(),
		"head":     (&LogValue{group, Segment{After: 1}}).Encode(),
		"snapshot": s.Snapshot(),
	}
}

func TestVectorsOfTheProtocol(t *testing.T) {
	text, err := os.ReadFile("../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## 31 ")
	section, _, _ = strings.Cut(section, "\n## ")
	documented := map[string]string{}
	for _, m := range regexp.MustCompile(`(?m)^    ([a-z]+) +([0-9a-f]+(?:\n {5,}[0-9a-f]+)*)$`).FindAllStringSubmatch(section, -1) {
		documented[m[1]] = strings.Join(strings.Fields(m[2]), "")
	}
	for name, data := range vectors(t) {
		require.Equal(t, documented[name], hex.EncodeToString(data), name)
	}
	require.Contains(t, section, "`job` is in `"+BucketKey(BucketOf("job"))+"`")
}

// Whatever a decoder accepts encodes to the same bytes, and no entry makes the state invalid.
func FuzzDecode(f *testing.F) {
	all := vectors(f)
	for _, name := range []string{"open", "acquire", "entry", "reply", "bucket", "segment", "head", "snapshot"} {
		f.Add(all[name])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := DecodeRequest(data); err == nil {
			require.Equal(t, data, r.Encode())
		}
		if r, err := DecodeReply(data); err == nil {
			require.Equal(t, data, r.Encode())
		}
		if b, err := DecodeBucket(BucketOf("job"), data); err == nil {
			require.Equal(t, data, b.Encode())
		}
		if v, err := DecodeLogValue(data); err == nil {
			require.Equal(t, data, v.Encode())
		}
		if s, err := Restore(data); err == nil {
			require.Equal(t, data, s.Snapshot())
			require.LessOrEqual(t, len(s.Holders("")), MaxLocks)
		}
		s, err := Restore(all["snapshot"])
		require.NoError(t, err)
		s.Apply(8, data)
		s.Apply(9, Entry(peerOf(1), testTime, data))
		_, err = Restore(s.Snapshot())
		require.NoError(t, err)
	})
}
