package miner

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
	"github.com/p2pnode/p2pnode/node/api"
)

func candidateOf(fill byte) *candidate {
	return &candidate{Block: bitcoin.Block{Data: bytes.Repeat([]byte{fill}, 4000)}, Nonces: 100}
}

func TestJournalKeepsOnlyTheCurrentCandidates(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mining.db")
	j, _, err := openJournal(path, "regtest")
	require.NoError(t, err)
	require.NoError(t, j.db.Close())
	j.db, err = boltfile.Open(path, boltfile.Options{NoSync: true})
	require.NoError(t, err)
	var last *candidate
	for i := range 1000 {
		last = candidateOf(byte(i))
		require.NoError(t, j.save([]*candidate{last}))
	}
	last.Solved = true
	last.Block.SetNonce(42)
	require.NoError(t, j.save([]*candidate{last}))
	require.NoError(t, j.db.Close())
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.Less(t, info.Size(), int64(2<<20))

	for chain, want := range map[string][]*candidate{"regtest": {last}, "simnet": nil} {
		again, all, err := openJournal(path, chain)
		require.NoError(t, err)
		require.Equal(t, want, all)
		require.Equal(t, j.client, again.client)
		require.NoError(t, again.db.Close())
	}
}

func TestJournalNamesItsDamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mining.db")
	j, _, err := openJournal(path, "regtest")
	require.NoError(t, err)
	require.NoError(t, j.save([]*candidate{candidateOf(1)}))
	require.NoError(t, j.db.Close())
	require.NoError(t, os.Truncate(path, 16<<10))

	_, _, err = openJournal(path, "regtest")
	require.ErrorIs(t, err, boltfile.ErrDamaged)
	require.ErrorContains(t, err, path)
}

func TestJournalReplacesItsDeletedFile(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be deleted")
	}
	path, want := filepath.Join(t.TempDir(), "mining.db"), []*candidate{candidateOf(1), candidateOf(2)}
	j, _, err := openJournal(path, "regtest")
	require.NoError(t, err)
	require.NoError(t, j.save(want[:1]))
	require.NoError(t, os.Remove(path))
	require.NoError(t, j.save(want))
	require.NoError(t, j.db.Close())

	again, all, err := openJournal(path, "regtest")
	require.NoError(t, err)
	defer again.db.Close()
	require.Equal(t, want, all)
	require.Equal(t, j.client, again.client)
}

func TestRetiredCandidateStillReceivesItsResult(t *testing.T) {
	late, gone, current := candidateOf(1), candidateOf(2), candidateOf(3)
	late.retired, gone.retired = true, true
	m := &miner{journal: &journal{}, candidates: []*candidate{late, gone, current}}
	m.absorb(api.Miner{Jobs: []api.MiningJob{{Header: late.header(), Job: api.Job{Found: []api.Found{{Nonce: 42}}}}}})
	require.Equal(t, []*candidate{late, current}, m.candidates)
	require.Equal(t, []byte{42, 0, 0, 0}, late.Block.Data[76:80])
	require.Equal(t, []string{late.header()}, m.spec().Collected)

	m.absorb(api.Miner{})
	require.Equal(t, 1, m.status().Pending)
}
