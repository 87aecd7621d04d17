package node

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func (n *running) newInvite(t *testing.T) string {
	token, err := n.CreateInvite(deadline(t), InviteOptions{})
	require.NoError(t, err)
	return token.Encode()
}

// dirAfter runs a node until it has tea=value, and returns its data directory.
func dirAfter(t *testing.T, value string, configure func(*NetworkConfig)) string {
	cfg := localConfig(t, "visitor")
	configure(&cfg.Network)
	n := start(t, cfg)
	n.awaitValue(t, "tea", value)
	require.NoError(t, n.stop())
	return cfg.DataDir
}

func openStoreIn(t *testing.T, dir string) *store.Store {
	st, damaged, err := store.Open(filepath.Join(dir, storeFile), time.Now())
	require.NoError(t, err)
	require.Nil(t, damaged)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	return st
}

// storedTea returns the values of tea in the store of dir.
func storedTea(t *testing.T, dir string) (values []string) {
	st := openStoreIn(t, dir)
	require.NoError(t, st.Load("main", func(c store.Copy) error {
		for _, e := range c.Entries {
			if e.Key == "tea" {
				values = append(values, string(e.Value))
			}
		}
		return nil
	}))
	require.NoError(t, st.Close())
	return values
}

func formerDirs(t *testing.T, dir string) []string {
	dirs, err := filepath.Glob(filepath.Join(dir, "former-network-*"))
	require.NoError(t, err)
	return dirs
}

// All four networks have the same name. Each store has tea from the network that it was used in.
func TestEachWayOfJoiningKeepsOnlyTheStoreOfItsNetwork(t *testing.T) {
	t.Parallel()
	open, otherOpen := start(t, localConfig(t, "open")), start(t, localConfig(t, "other"))
	feed, otherFeed := startFeed(t, 1, func(*Config) {})[0], startFeed(t, 1, func(*Config) {})[0]
	lone := start(t, localConfig(t, "lone"))
	for _, n := range []*running{open, otherOpen, feed, otherFeed, lone} {
		n.set(t, "tea", "3")
	}
	require.NoError(t, lone.stop())
	stores := []struct{ name, dir string }{
		{"empty", t.TempDir()},
		{"open member", dirAfter(t, "3", func(c *NetworkConfig) { c.Bootstrap = []string{open.address()} })},
		{"feed member", dirAfter(t, "3", func(c *NetworkConfig) { c.Invite = feed.newInvite(t) })},
		{"feed reader", dirAfter(t, "3", func(c *NetworkConfig) { c.Link = feed.link(t) })},
		{"lone node", lone.cfg.DataDir},
		{"foreign open member", dirAfter(t, "3", func(c *NetworkConfig) { c.Bootstrap = []string{otherOpen.address()} })},
		{"foreign member", dirAfter(t, "3", func(c *NetworkConfig) { c.Invite = otherFeed.newInvite(t) })},
		{"foreign reader", dirAfter(t, "3", func(c *NetworkConfig) { c.Link = otherFeed.link(t) })},
	}

	const kept, aside, refused = "kept", "set aside", "refused"
	byNode := func(configure func(*NetworkConfig)) func(*testing.T, string) string {
		return func(t *testing.T, dir string) string {
			var log bytes.Buffer
			cfg := localConfig(t, "joiner")
			cfg.DataDir = dir
			configure(&cfg.Network)
			n, err := New(cfg, Options{Logger: new(callback.Queue).Logger(slog.NewTextHandler(&log, nil))})
			if err != nil {
				requireCode(t, err, CodeBadConfig, ExitUsage)
				return refused
			}
			require.NoError(t, n.Close())
			require.NotContains(t, log.String(), "damaged")
			former := formerDirs(t, dir)
			if len(former) == 0 {
				return kept
			}
			require.Contains(t, log.String(), "--home "+former[0])
			require.Empty(t, storedTea(t, dir))
			require.NoFileExists(t, filepath.Join(dir, join.PeersFile))
			return aside
		}
	}
	bySubscriber := func(link string) func(*testing.T, string) string {
		return func(t *testing.T, dir string) string {
			st := openStoreIn(t, dir)
			defer st.Close()
			topic, err := subscriber.Open(deadline(t), link, subscriber.Config{Store: st})
			if err != nil {
				require.ErrorIs(t, err, replica.ErrForeignStore)
				require.ErrorContains(t, err, dir)
				return refused
			}
			require.NoError(t, topic.Close())
			return kept
		}
	}
	for _, way := range []struct {
		name string
		join func(t *testing.T, dir string) string
		want [8]string // in the order of stores
	}{
		{"invite", byNode(func(c *NetworkConfig) { c.Invite = feed.newInvite(t) }),
			[...]string{kept, aside, kept, kept, aside, aside, refused, refused}},
		{"link to an open network", byNode(func(c *NetworkConfig) { c.Link = open.link(t) }),
			[...]string{kept, kept, refused, aside, aside, refused, refused, aside}},
		{"link to a feed", byNode(func(c *NetworkConfig) { c.Link = feed.link(t) }),
			[...]string{kept, refused, kept, kept, aside, refused, refused, aside}},
		{"another name", byNode(func(c *NetworkConfig) { c.Name = "renamed" }),
			[...]string{kept, aside, refused, refused, aside, aside, refused, refused}},
		{"plain address", byNode(func(c *NetworkConfig) { c.Bootstrap = []string{open.address()} }),
			[...]string{kept, kept, kept, kept, kept, kept, kept, kept}},
		{"subscription to an open network", bySubscriber(open.link(t)),
			[...]string{kept, kept, refused, refused, refused, refused, refused, refused}},
		{"subscription to a feed", bySubscriber(feed.link(t)),
			[...]string{kept, refused, kept, kept, refused, refused, refused, refused}},
	} {
		for i, st := range stores {
			t.Run(way.name+"/"+st.name, func(t *testing.T) {
				dir := t.TempDir()
				require.NoError(t, os.CopyFS(dir, os.DirFS(st.dir)))
				if st.name != "empty" {
					require.NoError(t, os.Chmod(filepath.Join(dir, "identity.key"), 0o600))
				}
				require.Equal(t, way.want[i], way.join(t, dir))
				if st.name != "empty" {
					require.Equal(t, []string{"3"}, storedTea(t, append(formerDirs(t, dir), dir)[0]), "the key is still stored")
				}
			})
		}
	}
}

func TestStateThatWasSetAsideRunsAsADataDirectory(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "node")
	first := start(t, cfg)
	first.set(t, "tea", "3")
	require.NoError(t, first.stop())

	renamed := cfg
	renamed.Network.Name, renamed.Network.Private = "renamed", true
	founder := start(t, renamed)
	_, err := founder.topic(t).Get(deadline(t), "tea", "")
	require.ErrorIs(t, err, replica.ErrNotFound)

	cfg.DataDir = formerDirs(t, cfg.DataDir)[0]
	again := start(t, cfg)
	require.Equal(t, first.Info().ID, again.Info().ID)
	again.awaitValue(t, "tea", "3")
}

func TestReplicaRefusesTheStoreOfAnotherName(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "node"))
	require.NoError(t, n.stop())
	cfg := replica.DefaultConfig("renamed")
	cfg.Store, cfg.PullOnly = openStoreIn(t, n.cfg.DataDir), true
	_, err := replica.New(stockHost(t), nil, cfg)
	require.ErrorIs(t, err, replica.ErrForeignStore)
	_, err = replica.Subscribe(stockHost(t), nil, cfg)
	require.ErrorIs(t, err, replica.ErrForeignStore)
}

func TestWritesMadeBeforeALinkWithTheSecretHasWorkedSurviveARestart(t *testing.T) {
	t.Parallel()
	publisher, cfg := start(t, localConfig(t, "publisher")), localConfig(t, "joiner")
	cfg.Network.Link = invite.Link{
		Network: publisher.Info().Network, Topic: "main", Peers: []peer.AddrInfo{publisher.addrInfo()}, Secrets: publisher.gate.Secrets(),
	}.String()
	require.NoError(t, publisher.stop())
	joiner := start(t, cfg)
	joiner.set(t, "tea", "3")
	require.NoError(t, joiner.stop())

	n, err := New(cfg, Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.Equal(t, []string{"3"}, storedTea(t, cfg.DataDir))
}

func TestLinkSetsAsideThePeersOfADeletedStore(t *testing.T) {
	t.Parallel()
	former, publisher := start(t, localConfig(t, "former")), start(t, localConfig(t, "publisher"))
	former.set(t, "tea", "3")
	cfg := localConfig(t, "joiner")
	cfg.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Bootstrap = []string{former.address()} })
	require.NoError(t, os.Remove(filepath.Join(cfg.DataDir, storeFile)))
	cfg.Network.Link = publisher.link(t)
	require.Empty(t, start(t, cfg).cachedPeers)
	require.FileExists(t, filepath.Join(formerDirs(t, cfg.DataDir)[0], join.PeersFile))
}

func TestLinkCannotGiveAMemberAnotherAuthority(t *testing.T) {
	t.Parallel()
	members, stranger := startFeed(t, 2, func(*Config) {}), stockHost(t)
	link, err := members[0].Link(deadline(t), "")
	require.NoError(t, err)
	link.Authorities = append(link.Authorities, stranger.ID())
	require.NoError(t, members[1].stop())
	cfg := localConfig(t, "member")
	cfg.DataDir, cfg.Network.Link = members[1].cfg.DataDir, link.String()
	require.Equal(t, members[0].Info().Authorities, start(t, cfg).Info().Authorities)
}

func TestReloadTakesOnlyALinkToTheSameNetwork(t *testing.T) {
	t.Parallel()
	first, stranger := start(t, localConfig(t, "first")), start(t, localConfig(t, "stranger"))
	first.set(t, "tea", "3")
	cfg := localConfig(t, "joiner")
	cfg.Network.Link = first.link(t)
	cfg.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Link = cfg.Network.Link })
	n := start(t, cfg)

	cfg.Network.Link = stranger.link(t)
	requireCode(t, n.Reload(deadline(t), cfg), CodeBadConfig, ExitUsage)
	require.NotContains(t, n.bootstrap.Addrs(), stranger.address())

	link, err := first.Link(deadline(t), "")
	require.NoError(t, err)
	link.Peers[0].Addrs = link.Peers[0].Addrs[:1]
	cfg.Network.Link = link.String()
	require.NoError(t, n.Reload(deadline(t), cfg))
}

func TestNodeThatEnteredByALinkUsesMDNSOnlyIfAsked(t *testing.T) {
	t.Parallel()
	publisher := start(t, localConfig(t, "publisher"))
	cfg := DefaultConfig(ProfileLAN)
	cfg.Network.Link = publisher.link(t)
	require.False(t, cfg.Effective().Network.MDNS)
	cfg.Explicit = []string{"network.mdns"}
	require.True(t, cfg.Effective().Network.MDNS)

	publisher.set(t, "tea", "3")
	later := DefaultConfig(ProfileLAN)
	later.Network.Name = "test"
	later.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Link = publisher.link(t) })
	n := newNode(later, Options{}) // no host is made, so no packet leaves the machine
	defer n.Close()
	key, err := n.open("")
	require.NoError(t, err)
	require.NoError(t, n.resolveNetwork(key))
	require.False(t, n.cfg.Network.MDNS, "a start without the link remembers it")
}

func TestReadingNodeTakesTheLinkOfANewAuthority(t *testing.T) {
	t.Parallel()
	members := startFeed(t, 2, func(*Config) {})
	members[0].set(t, "tea", "3")
	link, err := members[1].Link(deadline(t), "")
	require.NoError(t, err)
	cfg := localConfig(t, "reader")
	cfg.DataDir = dirAfter(t, "3", func(c *NetworkConfig) { c.Link = link.String() })

	link.Authorities[0] = stockHost(t).ID() // unknown to the reader, as after the loss of an authority
	cfg.Network.Link = link.String()
	reader := start(t, cfg)
	require.Empty(t, formerDirs(t, cfg.DataDir))
	require.Equal(t, link.Authorities, reader.Info().Authorities)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	contact, err := reader.topic(t).AwaitContact(ctx, replica.ContactNotAdmitted)
	require.NoError(t, err)
	require.ErrorContains(t, contact.Err, "new link", "the members do not have that authority")
}
