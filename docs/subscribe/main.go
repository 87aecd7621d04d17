// Command subscribe follows the keys of a p2pnode network from an ordinary libp2p host, which does not become a member.
//
//	go run ./docs/subscribe NETWORK MULTIADDR
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: subscribe NETWORK MULTIADDR ('p2pnode status' prints both)")
	}
	if err := subscribe(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func subscribe(ctx context.Context, network, addr string) error {
	node, err := peer.AddrInfoFromString(addr)
	if err != nil {
		return fmt.Errorf("%q is not a multiaddr that ends with /p2p/PEER-ID: %w", addr, err)
	}
	host, err := libp2p.New(libp2p.NoListenAddrs)
	if err != nil {
		return err
	}
	defer host.Close()
	gossip, err := pubsub.NewGossipSub(ctx, host)
	if err != nil {
		return err
	}

	follower, err := replica.Subscribe(host, gossip, replica.DefaultConfig(network))
	if err != nil {
		return err
	}
	defer follower.Close()
	go follower.Run(ctx)
	if err := host.Connect(ctx, *node); err != nil {
		return err
	}
	if err := follower.AwaitSync(ctx); err != nil {
		return err
	}
	topic, _ := follower.Topic("main")
	go reportContact(ctx, topic)
	for event, err := range topic.Watch(ctx, "") {
		switch {
		case err != nil:
			return err
		case event.Kind == replica.Put:
			fmt.Printf("%q = %q\n", event.New.Key, event.New.Value)
		case event.Kind == replica.Deleted:
			fmt.Printf("%q deleted\n", event.New.Key)
		}
	}
	return nil
}

// reportContact warns when the keys may be out of date, and says when they are current again.
func reportContact(ctx context.Context, topic *replica.Reader) {
	warned := false
	for contact, err := range topic.WatchContact(ctx) {
		switch {
		case err != nil:
			return
		case contact.State != replica.ContactCurrent:
			log.Printf("warning: the keys may be out of date: %s", contact)
			warned = true
		case warned:
			log.Print(contact)
		}
	}
}
