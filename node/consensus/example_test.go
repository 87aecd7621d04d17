package consensus_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// startVoter runs a node that is the only voter of its group. A real network has three or five.
func startVoter() (_ *consensus.Client, stop func()) {
	dir, err := os.MkdirTemp("", "consensus-example")
	if err != nil {
		log.Fatal(err)
	}
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = dir
	key, err := node.MakeIdentity(cfg.IdentityPath())
	if err != nil {
		log.Fatal(err)
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		log.Fatal(err)
	}
	cfg.Consensus.Voters = []string{id.String()}
	n, err := node.New(cfg, node.Options{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.Run(ctx) }()
	for n.Consensus().Status().State != consensus.StateReady {
		time.Sleep(10 * time.Millisecond)
	}
	return n.Consensus(), func() { cancel(); <-stopped; os.RemoveAll(dir) }
}

// The holder of a lock passes its token with every write, so that a write after the end of its lease is refused.
func ExampleClient_Campaign() {
	client, stop := startVoter()
	defer stop()
	ctx := context.Background()

	lease, err := client.Campaign(ctx, "job", nil, time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	fenced := consensus.AppendOptions{Fence: consensus.Fence{Lock: "job", Token: lease.Token()}}
	_, err = client.Append(ctx, "results", []byte("in time"), fenced) // real work would also stop on lease.Done()
	fmt.Println("while holding:", err)

	if err := lease.Release(ctx); err != nil {
		log.Fatal(err)
	}
	_, err = client.Append(ctx, "results", []byte("too late"), fenced)
	fmt.Println("refused afterwards:", errors.Is(err, consensus.ErrNotHolder))
	// Output:
	// while holding: <nil>
	// refused afterwards: true
}

// Any node can find the elected node by the value of its lock.
func ExampleClient_Observe() {
	client, stop := startVoter()
	defer stop()
	ctx := context.Background()

	lease, err := client.Campaign(ctx, "scheduler", []byte("10.0.0.4:8080"), time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)

	for holder, err := range client.Observe(ctx, "scheduler") {
		if err != nil {
			log.Fatal(err)
		}
		if holder.Token != 0 { // 0 while the lock is free
			fmt.Printf("the scheduler is at %s\n", holder.Value)
			break
		}
	}
	// Output: the scheduler is at 10.0.0.4:8080
}

// An ID makes it safe to repeat an append whose outcome is unknown.
func ExampleClient_Append() {
	client, stop := startVoter()
	defer stop()

	for range 2 {
		a, err := client.Append(context.Background(), "ledger", []byte("pay 5"), consensus.AppendOptions{ID: "payment-17"})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("record", a.Seq, "duplicate:", a.Duplicate)
	}
	// Output:
	// record 1 duplicate: false
	// record 1 duplicate: true
}

// A reader starts at the oldest retained record. To resume later, on any node, it stores the cursor of each delivery.
func ExampleClient_Read() {
	client, stop := startVoter()
	defer stop()
	ctx := context.Background()
	for _, payload := range []string{"pay 5", "pay 7"} {
		if _, err := client.Append(ctx, "ledger", []byte(payload), consensus.AppendOptions{}); err != nil {
			log.Fatal(err)
		}
	}

	for d, err := range client.Read(ctx, consensus.Cursor{}) {
		if err != nil {
			log.Fatal(err)
		}
		if d.Record == nil {
			log.Fatal("a gap or a reset: rebuild the application's state")
		}
		if fmt.Printf("%d: %s\n", d.Record.Seq, d.Record.Payload); d.Record.Seq == 2 {
			break
		}
	}
	// Output:
	// 1: pay 5
	// 2: pay 7
}
