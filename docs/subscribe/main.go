// Command subscribe follows the keys of a p2pnode network from an ordinary libp2p host, which does not become a member.
//
//	go run ./docs/subscribe LINK
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
)

func main() {
	log.SetFlags(0)
	slog.SetLogLoggerLevel(slog.LevelWarn)
	if len(os.Args) != 2 {
		log.Fatal("usage: subscribe LINK ('p2pnode link' prints it)")
	}
	if err := subscribe(context.Background(), os.Args[1]); err != nil {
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
