// Command application only supports tests, which build it as a module of its own. It is a libp2p program with its own
// host, DHT, pubsub topic and peers, that also replicates a p2pnode network.
//
//	application NETWORK MULTIADDR
//	application INVITE
//
// It copies the keys under stock/ to copy/, waits for the key done, and checks that it still reaches its own peer. It
// prints whether that peer has received any of the network's messages as a plain subscriber.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	dht "github.com/libp2p/go-libp2p-kad-dht"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/p2p/discovery/routing"
	"github.com/libp2p/go-libp2p/p2p/discovery/util"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// until blocks until done reports true.
func until(ctx context.Context, done func() bool) {
	for !done() {
		check(ctx.Err())
		time.Sleep(100 * time.Millisecond)
	}
}

// instance is one peer of the application's own network.
type instance struct {
	host      host.Host
	directory *routing.RoutingDiscovery
	pubsub    *pubsub.PubSub
	chat      *pubsub.Topic
	chats     *atomic.Int64
}

func newInstance(ctx context.Context, gate *replica.Gate) *instance {
	i := &instance{host: must(libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0")))}
	i.directory = routing.NewRoutingDiscovery(must(dht.New(i.host, dht.ProtocolPrefix("/shop"), dht.Mode(dht.ModeServer))))
	i.pubsub = must(pubsub.NewGossipSub(ctx, gate.Guard(i.host)))
	i.chat, i.chats = i.subscribe(ctx, "shop/chat")
	return i
}

// subscribe counts the messages of other peers on a topic.
func (i *instance) subscribe(ctx context.Context, name string) (*pubsub.Topic, *atomic.Int64) {
	topic, count := must(i.pubsub.Join(name)), new(atomic.Int64)
	sub := must(topic.Subscribe())
	go func() {
		for m, err := sub.Next(ctx); err == nil; m, err = sub.Next(ctx) {
			if m.GetFrom() != i.host.ID() {
				count.Add(1)
			}
		}
	}()
	return topic, count
}

// reach blocks until other has received a new message of i, and has found a new record of i in the DHT.
func (i *instance) reach(ctx context.Context, other *instance, record string) {
	before := other.chats.Load()
	until(ctx, func() bool {
		check(i.chat.Publish(ctx, []byte("hello")))
		_, err := i.directory.Advertise(ctx, record) // it fails while the routing table is empty
		return err == nil && other.chats.Load() > before && len(must(util.FindPeers(ctx, other.directory, record))) > 0
	})
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cfg, seeds := replica.DefaultConfig(os.Args[1]), os.Args[2:]
	cfg.AdvertiseAddrs = true
	var token invite.Token
	if len(seeds) == 0 {
		token = must(invite.Parse(os.Args[1]))
		cfg.Network, cfg.Gate = token.Network, must(replica.NewGate(token.Authorities...))
	}

	self, friend := newInstance(ctx, cfg.Gate), newInstance(ctx, nil)
	_, overheard := friend.subscribe(ctx, replica.GossipTopic(cfg.Network, "main"))
	check(self.host.Connect(ctx, *host.InfoFromHost(friend.host)))
	conn := self.host.Network().ConnsToPeer(friend.host.ID())[0]
	self.reach(ctx, friend, "before")

	if cfg.Gate != nil {
		check(token.Redeem(ctx, self.host, nil))
	}
	r := must(replica.New(self.host, self.pubsub, cfg))
	go r.Run(ctx)
	defer must(discovery.Join(r.Host(), cfg.Network, seeds...)).Close()
	topic := must(r.Topic("main"))
	must(topic.AwaitContact(ctx, replica.ContactCurrent))
	stock := must(topic.List(ctx, replica.ListOptions{Prefix: "stock/"}))
	for _, v := range stock {
		must(topic.Set(ctx, strings.Replace(v.Key, "stock/", "copy/", 1), v.Value, replica.WriteOptions{}))
	}
	until(ctx, func() bool {
		_, err := topic.Get(ctx, "done", "")
		return err == nil
	})

	self.reach(ctx, friend, "after")
	friend.reach(ctx, self, "reply")
	check(r.Leave(ctx))
	fmt.Printf("read=%d connected=%t overheard=%t\n", len(stock), !conn.IsClosed(), overheard.Load() > 0)
}
