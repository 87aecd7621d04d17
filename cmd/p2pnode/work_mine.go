package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/miner"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workMineCommand() *cobra.Command {
	var rpc bitcoin.Config
	var cfg miner.Config
	c := &cobra.Command{
		Use:   "mine --rpc URL --rpc-cookie PATH --address ADDR [--blocks N]",
		Short: "Mine blocks for a Bitcoin node with all workers",
		Long: `Mine blocks for a Bitcoin node with all workers. This is for regtest and small chains: CPUs earn nothing on mainnet.

The command gets block templates from the Bitcoin node, gives their headers to the workers, and submits the blocks that they
solve. It prints each block as accepted, stale or rejected. Only the Bitcoin node receives the credentials.

Both nodes must be running at the start; later the command waits for them to return. The workers stop when it ends or dies.
A block that could not be submitted stays in the state file, and the next run submits it.`,
		Example: `  p2pnode work mine --rpc http://127.0.0.1:18443 --rpc-cookie ~/.bitcoin/regtest/.cookie --address "$ADDRESS" --blocks 101
  p2pnode work mine --rpc https://127.0.0.1:18334 --rpc-cert ~/.btcd/rpc.cert --rpc-cookie cookie --address "$ADDRESS" --json`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) (err error) {
			for _, name := range []string{"rpc", "rpc-cookie", "address"} {
				if !c.Flags().Changed(name) {
					return usageError("--%s is missing", name)
				}
			}
			if cfg.Bitcoin, err = bitcoin.NewClient(rpc); err != nil {
				return miner.WithCode(err)
			}
			defer cfg.Bitcoin.Close()
			return a.reconnecting(c.Context(), func(ctx context.Context, c *api.Client) error { return a.mine(ctx, c, cfg) })
		},
	}
	f := c.Flags()
	f.Var((*nonEmpty)(&rpc.URL), "rpc", "URL of the Bitcoin node's JSON-RPC server")
	f.Var((*nonEmpty)(&rpc.CookieFile), "rpc-cookie", "file that holds user:password for the Bitcoin node")
	f.Var((*nonEmpty)(&rpc.CertFile), "rpc-cert", "certificate of an https server, such as btcd's rpc.cert (default: the system's authorities)")
	f.BoolVar(&rpc.Plaintext, "rpc-plaintext", false, "allow http to another machine, which sends the password unencrypted")
	f.Var((*nonEmpty)(&cfg.Address), "address", "Bitcoin address that receives the rewards")
	f.Var((*count64)(&cfg.Blocks), "blocks", "stop after this many accepted blocks (default: mine until interrupted)")
	f.Var((*nonEmpty)(&cfg.StateFile), "state-file", "file for the blocks being searched (default: mining-TOPIC.db in the node's data directory)")
	return c
}

func (a *app) mine(ctx context.Context, c *api.Client, cfg miner.Config) (err error) {
	if cfg.StateFile == "" {
		if cfg.StateFile, err = a.miningFile(ctx, c); err != nil {
			return err
		}
	}
	out := &miningOutput{app: a}
	out.checkAccess = func() {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // the jobs expire unless the miner soon renews them
		defer cancel()
		a.warnIfNotAdmitted(ctx, c)
	}
	out.checkAccess()
	cfg.Node, cfg.OnStatus, cfg.OnBlock = c, out.status, out.block
	last, err := miner.Run(ctx, cfg)
	return cmp.Or(err, out.finish(last, cfg.StateFile))
}

// miningFile returns the default of --state-file. It is in the user's own directory if the node's is unknown or belongs to another user.
func (a *app) miningFile(ctx context.Context, c *api.Client) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	digest, err := c.Digest(ctx)
	if err != nil {
		return "", err
	}
	name := "mining-" + url.QueryEscape(digest.Topic) + ".db"
	if paths, err := a.paths(); err == nil && a.namedAPI() == "" {
		if f, err := os.OpenFile(filepath.Join(paths.Data, name), os.O_RDWR|os.O_CREATE, 0o600); err == nil {
			return f.Name(), f.Close()
		}
	}
	addr, err := a.apiAddr()
	if err != nil {
		return "", err
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", usageError("--state-file is missing, and has no default: %v", err)
	}
	return filepath.Join(dir, "p2pnode", fmt.Sprintf("%.8x", sha256.Sum256([]byte(addr))), name), nil
}
