// Primes is a worker whose jobs run a Go function. Its arguments are the address of its API, and those of any peers.
package main

import (
	"context"
	"log"
	"log/slog"
	"math/big"
	"os"
	"os/signal"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

// mersenne finds each p below 10,000 for which 2^p - 1 is prime, with the number of digits of that prime.
func mersenne(ctx context.Context, cell nonce.Range, _ string) (map[uint64]any, error) {
	found, one := map[uint64]any{}, big.NewInt(1)
	for p := cell.Start; p < min(cell.End, 10_000) && ctx.Err() == nil; p++ {
		if m := new(big.Int).Lsh(one, uint(p)); m.Sub(m, one).ProbablyPrime(0) {
			found[p] = len(m.String())
		}
	}
	return found, ctx.Err()
}

func run(ctx context.Context, listen string, peers ...string) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	work := &node.WorkOptions{Funcs: map[string]node.WorkFunc{"mersenne": {Range: mersenne}}}
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Work.Enabled = true // other profiles also need cfg.Work.Submitters, the peer IDs whose jobs to run
	n, err := node.Start(ctx, cfg, node.Options{Work: work})
	if err != nil {
		return err
	}
	defer n.Close()
	if err := n.Join(ctx, peers...); err != nil {
		return err
	}
	server, err := api.New(n, api.Config{Listen: listen, Stop: stop, Logger: slog.Default()})
	if err != nil {
		return err
	}
	if err := server.Listen(); err != nil {
		return err
	}
	log.Println("join me at", n.Addrs()[0])
	return server.Serve(ctx)
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: primes unix:SOCKET [PEER...]")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2:]...); err != nil {
		log.Fatal(err)
	}
}
