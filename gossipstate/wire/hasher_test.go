package wire

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// entriesOfEveryLength returns entries whose keys, values and leaves cover every padding length and both sides of every
// limit.
func entriesOfEveryLength() []Entry {
	entries := []Entry{{Key: "key", Value: make([]byte, MaxValue), ContentType: strings.Repeat("c", MaxMeta), Version: 1, Clock: 1}}
	for n := range MaxKey + 1 {
		text := strings.Repeat("abcdefg", n)[:n]
		entries = append(entries,
			Entry{Key: text, Version: 1, Clock: 1},
			Entry{Key: "key", Value: bytes.Repeat([]byte{byte(n)}, n), Version: Version(n), Clock: 1},
			Entry{Key: "key", ContentType: text, Version: 1, Clock: Clock(n), Written: 7, Expires: 8},
			Entry{Key: text, Tombstone: true, Ext: []byte(text), Version: 1, Clock: 1},
		)
	}
	return entries
}

func TestAHasherIsRightWithoutSHAInstructions(t *testing.T) {
	defer func(had bool) { hasSHA = had }(hasSHA)
	hasSHA = false
	TestEntriesHashTogetherAsOneByOne(t)
	TestNodeHashMayDependOnAPendingHash(t)
	TestSumIsSHA256AtEveryLength(t)
}

func TestSumIsSHA256AtEveryLength(t *testing.T) {
	text := strings.Repeat("abcdefg", laneSize)
	message := []byte(text)
	for n := range 2 * laneSize {
		require.Equal(t, sha256.Sum256(message[:n]), Sum(message[:n]), "%d bytes", n)
	}
	require.Equal(t, text, string(message), "nothing is written behind a message")
}

func TestEntriesHashTogetherAsOneByOne(t *testing.T) {
	var h Hasher
	all := entriesOfEveryLength()
	for _, e := range all {
		requireHashes(t, &h, e)
		requireHashes(t, &h, e, e)
	}
	rapid.Check(t, func(t *rapid.T) {
		requireHashes(t, &h, rapid.SliceOf(rapid.SampledFrom(all)).Draw(t, "entries")...)
	})
}

func requireHashes(t require.TestingT, h *Hasher, entries ...Entry) {
	before := fmt.Sprint(entries)
	got := h.Entries(entries)
	for i, e := range entries {
		key := KeyHash(e.Key)
		require.Equal(t, EntryHash{key, LeafHash(key, &e)}, got[i],
			"key of %d bytes, value of %d, content type of %d, ext of %d", len(e.Key), len(e.Value), len(e.ContentType), len(e.Ext))
		require.Equal(t, got[i], h.Entry(&e))
	}
	require.Equal(t, before, fmt.Sprint(entries), "the entries are not written to")
}

func TestNodeHashMayDependOnAPendingHash(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var h Hasher
		n := rapid.IntRange(1, 12).Draw(t, "nodes")
		got, want := make([][32]byte, n), make([][32]byte, n)
		for i := 1; i < n; i++ {
			left, right := rapid.IntRange(0, i-1).Draw(t, "left"), rapid.IntRange(0, i-1).Draw(t, "right")
			h.Node(&got[i], &got[left], &got[right])
			want[i] = NodeHash(want[left], want[right])
		}
		h.Flush()
		require.Equal(t, want, got)
	})
}
