package group

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
)

func TestTheStoreTruncatesCompactsAndDetectsDamage(t *testing.T) {
	dir, owner := t.TempDir(), gossipstate.ID{1}
	entries := func(term, first, last uint64) (all []*raftpb.Entry) {
		for index := first; index <= last; index++ {
			all = append(all, &raftpb.Entry{Term: &term, Index: &index, Data: []byte("a recognizable command")})
		}
		return all
	}
	s, id, err := openStore(dir, owner, nil)
	require.NoError(t, err)
	require.NoError(t, s.write(change{snapshot: snapshot{}.at(1, 1), entries: entries(2, 2, 900)}))
	require.NoError(t, s.write(change{entries: entries(3, 500, 501), hard: &raftpb.HardState{Term: new(uint64(3))}}))
	require.NoError(t, s.write(change{snapshot: snapshot{}.at(498, 2)}))
	s.close()

	_, _, err = openStore(dir, gossipstate.ID{2}, nil)
	require.ErrorContains(t, err, "another key")
	s, again, err := openStore(dir, owner, nil)
	require.NoError(t, err)
	require.Equal(t, id, again)
	c, err := s.read()
	require.NoError(t, err)
	var got [][2]uint64
	for _, e := range c.entries {
		got = append(got, [2]uint64{e.GetIndex(), e.GetTerm()})
	}
	require.Equal(t, [][2]uint64{{499, 2}, {500, 3}, {501, 3}}, got)
	require.Equal(t, uint64(3), c.hard.GetTerm())
	s.close()

	path := filepath.Join(dir, storeFile)
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, bytes.ReplaceAll(file, []byte("recognizable"), []byte("Recognizable")), 0o600))
	s, _, err = openStore(dir, owner, nil)
	require.NoError(t, err)
	defer s.close()
	_, err = s.read()
	require.ErrorIs(t, err, boltfile.ErrDamaged)
	s.close()

	require.NoError(t, os.Truncate(path, 16<<10))
	_, _, err = openStore(dir, owner, nil)
	require.ErrorIs(t, err, boltfile.ErrDamaged)
}
