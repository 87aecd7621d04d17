package node

// This file tests the links of networks without authorities.

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
)

func (i internet) open(ip, link string) (*subscriber.Subscription, error) {
	h, ps := i.application(ip)
	ctx, cancel := context.WithTimeout(i.t.Context(), time.Minute)
	defer cancel()
	topic, err := subscriber.Open(ctx, link, subscriber.Config{Host: h, PubSub: ps})
	if err == nil {
		i.t.Cleanup(func() { require.NoError(i.t, topic.Close()) })
	}
	return topic, err
}

func (i internet) linked(link string) Config {
	cfg := i.config()
	cfg.Network.Link = link
	return cfg
}

// proveKey returns the member's answer.
func proveKey(ctx context.Context, h host.Host, member peer.AddrInfo, network string, key gate.Secret) ([]byte, error) {
	proof := hmac.New(sha256.New, key[:])
	fmt.Fprintf(proof, "p2pnode/proof/1\x00%s\x00%c%s%c%s", network, len(h.ID()), []byte(h.ID()), len(member.ID), []byte(member.ID))
	h.Peerstore().AddAddrs(member.ID, member.Addrs, time.Hour)
	s, err := h.NewStream(ctx, member.ID, gate.SecretProtocol(network))
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if _, err = s.Write(proof.Sum([]byte{1})); err != nil {
		return nil, err
	}
	return io.ReadAll(s)
}

func valueIn(t *testing.T, topic *replica.Reader, key string) string {
	value, err := topic.Get(t.Context(), key, "")
	if err != nil {
		require.ErrorIs(t, err, replica.ErrNotFound)
	}
	return string(value.Value)
}

func TestLinkGivesNeitherAnotherTopicNorTheSecretNorAWrite(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		cfg := net.config()
		cfg.Network.Topics = []string{"prices", "main"}
		server := net.start("11.0.0.1", cfg)
		link, err := server.Link(t.Context(), "prices")
		require.NoError(t, err)
		require.Empty(t, link.Secrets)

		h, ps := net.application("12.0.0.1")
		ofOtherTopic := listen(t, ps)
		answer, err := proveKey(t.Context(), h, server.addrInfo(), "main", *link.Key)
		require.NoError(t, err)
		require.Equal(t, append([]byte{1}, link.Key[:]...), answer)
		other, err := server.Replica().Topic("main")
		require.NoError(t, err)
		writeForAWhile(t, other)
		require.Empty(t, ofOtherTopic)
		for _, name := range []string{"sync", "beat", "push", "poll"} {
			s, err := h.NewStream(t.Context(), server.Info().ID, protocol.ID("/p2pnode/main/"+name+"/1.0.0"))
			if err == nil {
				_, err = s.Read(make([]byte, 1))
			}
			require.Error(t, err, name)
		}

		forged := link
		forged.Topic = "main"
		_, err = net.open("13.0.0.1", forged.String())
		require.ErrorIs(t, err, replica.ErrNotAdmitted)
		require.ErrorContains(t, err, "link")

		thief := net.seeded(server.plainAddress() + "/" + link.Key.Encode())
		thief.Network.Topics = []string{"prices"}
		requireApart(t, server, net.start("14.0.0.1", thief))
	})
}

func TestReadersGetOwnedKeysAndThoseOfWritersThatHaveLeft(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		configure func(*Config)
		afterDays string
	}{
		"unlisted":    {func(*Config) {}, "3"},
		"open":        {func(cfg *Config) { cfg.Network.Open = true }, "3"},
		"time limits": {func(cfg *Config) { cfg.Network.Open, cfg.State.Keep = true, false }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			onInternet(t, func(t *testing.T, net internet) {
				member := func(ip string, through ...*running) *running {
					cfg := net.config(through...)
					cfg.Membership.ForgetAfter, cfg.State.KeepAfter = 2*time.Minute, 10*time.Second
					c.configure(&cfg)
					return net.start(ip, cfg)
				}
				server := member("11.0.0.1")
				writer := member("11.0.1.1", server)
				writer.set(t, "tea", "3")
				server.awaitValue(t, "tea", "3")
				_, err := server.topic(t).Set(t.Context(), "~/.p2pnode/service/web", []byte("1"), replica.WriteOptions{})
				require.NoError(t, err)
				link := server.link(t)
				early, err := net.open("12.0.0.1", link)
				require.NoError(t, err)
				node := net.start("13.0.0.1", net.linked(link))
				node.awaitValue(t, "tea", "3")
				_, err = node.topic(t).Get(t.Context(), "~/.p2pnode/service/web", server.Info().ID)
				require.NoError(t, err)

				require.NoError(t, writer.stop())
				synctest.Sleep(6 * time.Minute)
				require.Equal(t, c.afterDays, valueIn(t, &server.topic(t).Reader, "tea"))
				late, err := net.open("14.0.0.1", link)
				require.NoError(t, err)
				server.set(t, "coffee", "4")
				synctest.Sleep(time.Second)
				for _, reader := range []*replica.Reader{early.Reader, late.Reader, &node.topic(t).Reader} {
					require.Equal(t, []string{c.afterDays, "4"}, []string{valueIn(t, reader, "tea"), valueIn(t, reader, "coffee")})
					require.Equal(t, replica.ContactCurrent, reader.Contact().State)
				}
				members, err := server.Replica().Members(t.Context())
				require.NoError(t, err)
				for _, m := range members {
					require.NotEqual(t, node.Info().ID, m.ID, "a reader is no member")
				}
			})
		})
	}
}

func TestReadingNodeRemembersItsLinkUntilItJoins(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server, stranger := net.start("11.0.0.1", net.config()), net.start("11.0.9.1", net.config())
		server.set(t, "tea", "3")
		cfg := net.linked(server.link(t))
		reader := net.start("12.0.0.1", cfg)
		reader.awaitValue(t, "tea", "3")
		require.NoError(t, reader.stop())

		cfg.Network.Link = ""
		reader = net.start("12.0.0.2", cfg)
		server.set(t, "tea", "4")
		reader.awaitValue(t, "tea", "4")
		_, err := reader.topic(t).Set(t.Context(), "tea", []byte("5"), replica.WriteOptions{})
		require.ErrorAs(t, err, new(*replica.NotAllowedError))
		require.NoError(t, reader.Reload(t.Context(), cfg))
		require.Empty(t, reader.Replica().Secret())
		require.NoError(t, reader.stop())

		cfg.Network.Bootstrap = []string{stranger.address()}
		requireRefusedStart(t, net, "12.0.0.3", cfg)

		cfg.Network.Bootstrap = []string{server.address()}
		requireTogether(t, server, net.start("12.0.0.4", cfg))
	})
}

func TestReadingNodeGivenTheLinkOfAnotherNetworkShowsOnlyThatOne(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		first, second := net.start("11.0.0.1", net.config()), net.start("11.0.9.1", net.config())
		first.set(t, "tea", "3")
		second.set(t, "coffee", "4")
		cfg := net.linked(first.link(t))
		reader := net.start("12.0.0.1", cfg)
		reader.awaitValue(t, "tea", "3")
		require.NoError(t, reader.stop())
		cfg.Network.Link = second.link(t)
		reader = net.start("12.0.0.2", cfg)
		reader.awaitValue(t, "coffee", "4")
		require.Empty(t, valueIn(t, &reader.topic(t).Reader, "tea"))
	})
}

func TestReadersMoveToAMemberThatTheLinkDoesNotName(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		first := net.start("11.0.0.1", net.config())
		link := first.link(t)
		second := net.start("11.0.1.1", net.config(first))
		requireTogether(t, first, second)
		topic, err := net.open("12.0.0.1", link)
		require.NoError(t, err)
		node := net.start("13.0.0.1", net.linked(link))
		synctest.Sleep(time.Minute)
		require.NoError(t, first.stop())
		second.set(t, "tea", "3")
		synctest.Sleep(time.Minute)
		require.Equal(t, "3", valueIn(t, topic.Reader, "tea"))
		require.Equal(t, "3", valueIn(t, &node.topic(t).Reader, "tea"))
	})
}

func TestLinkWithTheSecretStillJoins(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		server.set(t, "tea", "3")
		link := invite.Link{Network: "main", Topic: "main", Peers: []peer.AddrInfo{server.addrInfo()}, Secrets: server.gate.Secrets()}
		topic, err := net.open("12.0.0.1", link.String())
		require.NoError(t, err)
		require.Equal(t, "3", valueIn(t, topic.Reader, "tea"))
		requireTogether(t, server, net.start("13.0.0.1", net.linked(link.String())))
	})
}

func TestCrowdOfStockSubscribersFromOneSubnetAllGetIn(t *testing.T) {
	t.Parallel()
	onInternet(t, func(t *testing.T, net internet) {
		server := net.start("11.0.0.1", net.config())
		secret := server.gate.Secrets()[0]
		var crowd []chan *pubsub.Message
		var wg sync.WaitGroup
		for i := range 120 {
			h, ps := net.application(fmt.Sprint("10.0.0.", i+1))
			crowd = append(crowd, listen(t, ps))
			wg.Go(func() {
				_, err := proveKey(t.Context(), h, server.addrInfo(), "main", []gate.Secret{secret, secret.ForTopic("main")}[i%2])
				assert.NoError(t, err, i)
			})
		}
		wg.Wait()
		synctest.Sleep(20 * time.Second)
		server.set(t, "tea", "3")
		synctest.Sleep(time.Second)
		for i, received := range crowd {
			require.NotEmpty(t, received, i)
		}
	})
}
