package store

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// FuzzOpen overwrites an intact file with patch at an offset. Open, Load and Commit must neither panic nor fail.
func FuzzOpen(f *testing.F) {
	s := makeSample(f)
	page := os.Getpagesize()
	f.Add(uint32(0), []byte{})
	f.Add(uint32(page+pageHeader), []byte{1, 2, 3})
	f.Add(uint32(2*page+8), []byte{0x10, 0, 0xff, 0xff})
	f.Add(uint32(3*page+12), []byte{0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, at uint32, patch []byte) {
		image := bytes.Clone(s.image)
		copy(image[int(at)%len(image):], patch)
		dir, err := os.MkdirTemp(memoryDir(), "store")
		require.NoError(t, err)
		defer os.RemoveAll(dir)
		path := filepath.Join(dir, "state.db")
		require.NoError(t, os.WriteFile(path, image, 0o600))
		store, _, err := open(path, start, testOptions)
		require.NoError(t, err)
		requireSubset(t, append(s.before, s.after...), loadTopics(t, store), "")
		require.NoError(t, store.Commit([]Write{put("main", owner(7), 9, entry("new", "1", 9))}))
		require.NoError(t, store.Close())
		store, damaged, err := open(path, start, testOptions)
		require.NoError(t, err)
		require.Nil(t, damaged)
		require.NoError(t, store.Close())
	})
}

// FuzzRecord passes arbitrary bytes to the decoders, as if they had a valid checksum.
func FuzzRecord(f *testing.F) {
	e := entry("a", "1", 1)
	f.Add(wire.AppendEntry(nil, &e))
	f.Add(appendCopyHead(nil, signed(owner(1), 1), start, start))
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		if signed, lastLife, known, err := parseCopyHead(b); err == nil {
			again := appendCopyHead(nil, signed, lastLife, known)
			require.Equal(t, again, b[:len(again)]) // the encoder omits a trailing time of 0
		} else {
			require.ErrorIs(t, err, wire.ErrMalformed)
		}
		if e, err := parseEntry("a", b); err == nil {
			require.Equal(t, "a", e.Key)
		} else {
			require.ErrorIs(t, err, wire.ErrMalformed)
		}
	})
}
