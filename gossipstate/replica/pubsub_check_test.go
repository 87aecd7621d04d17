package replica

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/stretchr/testify/require"
)

const ownPubsub = protocol.ID("/shop/gossip/1.0.0")

func withPubsubOptions(options ...pubsub.Option) nodeOption {
	return func(s *nodeSetup) { s.options = append(s.options, options...) }
}

func withPubsubProtocols(ids ...protocol.ID) nodeOption {
	return withPubsubOptions(pubsub.WithGossipSubProtocols(ids, func(f pubsub.GossipSubFeature, _ protocol.ID) bool {
		return pubsub.GossipSubDefaultFeatures(f, pubsub.GossipSubID_v11)
	}))
}

func TestGuardRecognizesAPubsubWithItsOwnProtocol(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		authority, _ := c.admitted(0)
		own := withPubsubProtocols(ownPubsub, pubsub.GossipSubID_v11)
		guest, friend := c.start(asGuest(), underAuthorities(authority.key), own), c.start(asGuest(), withNetwork("other"), own)
		ours, theirs := guest.joinAppTopic(t, "chat"), friend.joinAppTopic(t, "chat")
		c.dial(friend.host, guest.host)
		overheard := c.eavesdrop(guest, ownPubsub, 0)
		authority.grant(t, guest)
		guest.reach(authority)
		requireRumor(t, authority, guest)
		requireRumor(t, guest, authority)
		requireChat(t, ours, theirs, "hello")
		within(t, time.Second, "it has the application's message", func() bool { return strings.Contains(overheard.String(), "hello") })
		require.NotContains(t, overheard.String(), "secret")

		// Any other protocol on the guarded host serves only members, even if its name resembles that of pubsub.
		const other = "/meshsub/admin"
		guest.host.SetStreamHandler(other, func(s network.Stream) { t.Error("a non-member was served") })
		s, err := friend.host.NewStream(context.Background(), guest.host.ID(), other)
		if err == nil {
			_, err = s.Read(make([]byte, 1))
		}
		require.Error(t, err)
	})
}

func TestPubsubThatCannotCarryRumorsIsReportedOnce(t *testing.T) {
	noSign := withPubsubOptions(pubsub.WithMessageSignaturePolicy(pubsub.StrictNoSign))
	unsigned := withPubsubOptions(pubsub.WithMessageSignaturePolicy(0))
	for name, test := range map[string]struct {
		options []nodeOption
		warning string
		joins   bool
	}{
		"default":               {nil, "", true},
		"StrictNoSign":          {[]nodeOption{noSign}, "StrictNoSign", false},
		"StrictNoSign follower": {[]nodeOption{noSign, asFollower()}, "StrictNoSign", false},
		"no author":             {[]nodeOption{withPubsubOptions(pubsub.WithNoAuthor())}, "StrictNoSign", false},
		"unsigned":              {[]nodeOption{unsigned}, "does not sign", false},
		"unsigned follower":     {[]nodeOption{unsigned, asFollower()}, "", true},
		"own protocol only":     {[]nodeOption{withPubsubProtocols(ownPubsub)}, "no standard protocol", true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, log := newCluster(t), new(logLines)
				logging := withConfig(func(cfg *Config) { cfg.Logger = slog.New(slog.NewTextHandler(log, nil)) })
				member := c.start()
				guest := c.start(append(test.options, asGuest(), logging)...)
				c.connect(guest, member)
				member.set(t, "color", "teal")
				within(t, time.Minute, "the guest gets a change", func() bool { return guest.get(t, "color") == "teal" })
				if !guest.follows {
					guest.set(t, "size", "small")
					within(t, time.Minute, "its change arrives", func() bool { return member.get(t, "size") == "small" })
				}
				require.Equal(t, test.joins, len(guest.pubsub.GetTopics()) > 0)
				if test.warning == "" {
					require.NotContains(t, log.String(), "WARN")
				} else {
					require.Equal(t, 1, strings.Count(log.String(), "WARN"), log.String())
					require.Contains(t, log.String(), test.warning)
				}
			})
		})
	}
}
