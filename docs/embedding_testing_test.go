package docs_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	mocknet "github.com/libp2p/go-libp2p/p2p/net/mock"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
)

func TestAPriceReachesTheSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, network := t.Context(), mocknet.New()
		defer network.Close()
		newHost := func() host.Host {
			key, _, _ := crypto.GenerateEd25519Key(nil) // not GenPeer, which makes ECDSA keys
			defer network.LinkAll()
			return must(network.AddPeer(key, multiaddr.StringCast("/ip4/192.0.2.1/tcp/4747")))
		}
		cfg := replica.DefaultConfig("test")
		cfg.Secret, cfg.PullOnly = "a passphrase for the test", true
		writer, server := must(replica.New(newHost(), nil, cfg)), must(replica.New(newHost(), nil, cfg))
		for _, member := range []*replica.Replica{writer, server} {
			go member.Run(context.Background())
			defer member.Close()
		}
		must(network.ConnectPeers(writer.Host().ID(), server.Host().ID()))
		link := must(invite.LinkTo(ctx, server, "main"))
		prices := must(subscriber.Open(ctx, link.String(), subscriber.Config{Host: newHost()}))
		defer prices.Close()

		must(must(writer.Topic("main")).Set(ctx, "tea", []byte("3"), replica.WriteOptions{}))
		synctest.Sleep(time.Minute) // virtual time
		if got := must(prices.Get(ctx, "tea", "")); string(got.Value) != "3" {
			t.Errorf("the price is %q", got.Value)
		}
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
