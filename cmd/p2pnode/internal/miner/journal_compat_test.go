package miner

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReleasedJournalKeepsItsSolvedBlock(t *testing.T) {
	data, err := os.ReadFile("../../../../testnet/e2e/testdata/release/0.3/private/mining-main.db")
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "mining.db")
	require.NoError(t, os.WriteFile(path, data, 0o600))
	j, all, err := openJournal(path, "regtest")
	require.NoError(t, err)
	defer j.db.Close()
	require.Contains(t, string(data), j.client)
	i := slices.IndexFunc(all, (*candidate).solved)
	require.NotEqual(t, -1, i)
	for _, field := range []any{all[i].Payout, all[i].Target, all[i].Nonces, all[i].Built} {
		require.NotZero(t, field)
	}
}
