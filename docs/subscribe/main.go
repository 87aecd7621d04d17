// Command subscribe follows the keys of a p2pnode network from an ordinary libp2p host, which does not become a member.
//
//	go run ./docs/subscribe LINK
//	go run ./docs/subscribe NETWORK MULTIADDR
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func main() {
	log.SetFlags(0)
	slog.SetLogLoggerLevel(slog.LevelWarn)
	link, err := linkOf(os.Args[1:])
	if err == nil {
		err = subscribe(context.Background(), link)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func subscribe(ctx context.Context, link string) error {
	topic, err := subscriber.Open(ctx, link, subscriber.Config{Logger: slog.Default()})
	if err != nil {
		return err
	}
	defer topic.Close()
	go reportContact(ctx, topic.Reader)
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

// linkOf returns the link among the arguments, or makes one for the topic main of a non-private network.
func linkOf(args []string) (string, error) {
	switch len(args) {
	case 1:
		return args[0], nil
	case 2:
		node, err := peer.AddrInfoFromString(args[1])
		if err != nil {
			return "", fmt.Errorf("%q is not a multiaddr that ends with /p2p/PEER-ID: %w", args[1], err)
		}
		return invite.Link{Network: args[0], Topic: "main", Peers: []peer.AddrInfo{*node}}.String(), wire.CheckName("network", args[0])
	}
	return "", errors.New("usage: subscribe LINK ('p2pnode link' prints it), or subscribe NETWORK MULTIADDR")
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
