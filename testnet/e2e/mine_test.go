package e2e

import (
	"encoding/hex"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/testnet"
)

const impossible = 20 // zeros of a target that no test meets

// miningJobs returns the mining jobs that a node knows, once they meet a condition.
func (n testNet) miningJobs(name, what string, ok func([]api.MiningJob) bool) (jobs []api.MiningJob) {
	n.t.Helper()
	c, ctx := n.client(name), n.within(3*soon)
	n.poll(ctx, what, func() (any, bool) {
		all, err := c.Miners(ctx, false)
		jobs = nil
		for _, m := range all {
			jobs = append(jobs, m.Jobs...)
		}
		return jobs, err == nil && ok(jobs)
	})
	return jobs
}

// holdsNoWork returns once a node has no keys of jobs of its own.
func (n testNet) holdsNoWork(name string) {
	n.t.Helper()
	c, ctx := n.client(name), n.within(soon)
	info, err := c.Node(ctx)
	require.NoError(n.t, err)
	n.poll(ctx, "the keys of all jobs to go", func() (any, bool) {
		page, err := c.ListFirst(ctx, api.ListOptions{Prefix: nonce.Prefix, Owner: info.ID}, 10)
		return page.Items, err == nil && len(page.Items) == 0
	})
}

func TestMineHundredsOfBlocksForBtcd(t *testing.T) {
	t.Parallel()
	n := up(t, 3)
	b := startBtcd(n, &chaincfg.RegressionNetParams)
	b.mine("--rpc", b.url, "--blocks", "110").exits(0)

	// Four transactions and the coinbase give the Merkle trees levels of odd length.
	const spends, fee = 4, 10_000
	for height := 1; height <= spends; height++ {
		coinbase, tx := b.block(height).Transactions[0], wire.NewMsgTx(2)
		tx.AddTxIn(wire.NewTxIn(&wire.OutPoint{Hash: coinbase.TxHash()}, nil, wire.TxWitness{anyoneCanSpend}))
		tx.AddTxOut(wire.NewTxOut(coinbase.TxOut[0].Value-fee, coinbase.TxOut[0].PkScript))
		var text strings.Builder
		require.NoError(t, tx.Serialize(hex.NewEncoder(&text)))
		b.call("sendrawtransaction", text.String())
	}
	m := b.mine("--rpc", b.url, "--blocks", "190")
	m.nextBlock()
	_, err := testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)
	require.Contains(t, m.exits(0), `"accepted":190,"stale":0,"rejected":0`)
	require.EqualValues(t, 300, b.call("getblockcount"))

	txs := b.block(111).Transactions
	if len(txs) == 1 { // btcd had cached the template
		txs = b.block(112).Transactions
	}
	require.Len(t, txs, 1+spends)
	require.True(t, txs[1].HasWitness())
	require.EqualValues(t, 50e8+spends*fee, txs[0].TxOut[0].Value)

	n.holdsNoWork("n1")
	n.holdsNoWork("n2")
}

func TestMineRollsExtranonceAndFollowsCompetingBlock(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	b := startBtcd(n, &chaincfg.RegressionNetParams)
	b.setTarget(impossible)
	m := b.mine()
	m.await("a hash rate", func(l minerLine) bool { return l.Rate > 0 && l.Workers == 2 })
	require.Contains(t, b.mine().exits(node.ExitConflict), "another miner")

	first := n.miningJobs("n2", "a job", func(jobs []api.MiningJob) bool { return len(jobs) > 0 })[0].Header
	n.miningJobs("n2", "another Merkle root on the same parent", func(jobs []api.MiningJob) bool {
		return slices.ContainsFunc(jobs, func(j api.MiningJob) bool { return j.Header[:72] == first[:72] && j.Header[72:136] != first[72:136] })
	})
	b.call("generate", 1)
	n.miningJobs("n2", "both workers on the new tip", func(jobs []api.MiningJob) bool {
		return len(jobs) > 0 && jobs[0].Job.Name == "block-2" && jobs[0].Job.Workers == 2
	})
	m.kill()
	n.holdsNoWork("n2")
}

func TestMineKeepsSolvedBlockAcrossRestarts(t *testing.T) {
	t.Parallel()
	n := up(t, 2)
	b := startBtcd(n, &chaincfg.SimNetParams) // btcd erases a regtest chain when it starts
	b.call("generate", 1)
	pending := func(l minerLine) bool { return l.Pending == 1 }
	restartNode := func() {
		_, err := testnet.Kill(t.Context(), n.o, "n1")
		require.NoError(t, err)
		_, err = testnet.Restart(t.Context(), n.o, "n1")
		require.NoError(t, err)
	}

	// All three processes restart. No further block can be solved, so the accepted one is the saved one.
	b.refuse.Store(true)
	m := b.mine()
	m.await("a solved block", pending)
	b.setTarget(impossible)
	m.kill()
	restartNode()
	m = b.mine()
	m.await("the saved block", pending)
	b.stop()
	b.refuse.Store(false)
	b.start("second-secret")
	block := m.nextBlock()
	require.Equal(t, "accepted", block.Verdict)
	require.Equal(t, b.call("getblockhash", 2), block.Hash)

	// The miner outlives its node, and a competitor overtakes its next block.
	restartNode()
	b.refuse.Store(true)
	b.override.Store(nil)
	m.await("a solved block", pending)
	b.call("generate", 1)
	b.refuse.Store(false)
	require.Equal(t, "stale", m.nextBlock().Verdict)
	require.Equal(t, "accepted", m.nextBlock().Verdict)
}

func TestMineExplainsWhatBtcdRefuses(t *testing.T) {
	t.Parallel()
	b := startBtcd(up(t, 1), &chaincfg.RegressionNetParams)
	wrong := filepath.Join(b.dir, "wrong")
	require.NoError(t, os.WriteFile(wrong, []byte("miner:wrong-secret"), 0o600))
	require.Contains(t, b.mine("--rpc-cookie", wrong).exits(node.ExitRefused), "refused the user name or password")
	require.Contains(t, b.mine("--address", payoutAddress(t, &chaincfg.MainNetParams)).exits(node.ExitUsage), "belongs to mainnet")

	b.override.Store(&map[string]any{"coinbasevalue": 51e8})
	require.Contains(t, b.mine().exits(node.ExitCheck), "more than expected value")

	b.override.Store(&map[string]any{"curtime": time.Now().AddDate(0, 0, -2).Unix()}) // btcd then takes itself to be behind
	b.mine("--blocks", "1").exits(0)
	require.Contains(t, b.mine().exits(node.ExitUnreachable), "still syncing")
}
