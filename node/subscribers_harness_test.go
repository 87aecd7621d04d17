package node

// This file runs whole nodes and their subscribers on a simulated network, in virtual time.

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

const (
	openToAll, byKey, byInvite, asFeed = "open", "unlisted", "private", "feed"
	readingNode, follower, plain       = "node", "follower", "plain gossipsub"
)

// simFeed is a network whose topic main has subscribers. They are given only the address of its last member.
type simFeed struct {
	t      *testing.T
	access string
	net    *quicnet.Network
	lost   sync.Map // the IP addresses whose packets are lost
	far    sync.Map // the IP addresses to and from which packets take longer, and by how much
	hosts  int
	path   *shrinkingPath // nil unless the hosts should discover the MTU

	bitsPerSecond int  // of later hosts; 0 means 100 Mbit/s
	keepConns     bool // later followers leave the connections of their hosts alone
	members       []*simMember
	link          invite.Link // with all members
	token         invite.Token
	subscribers   []*simSubscriber
}

type simMember struct {
	*running
	cfg Config
}

func startSimFeed(t *testing.T, access string, size int, configure ...func(member int, cfg *Config)) *simFeed {
	return startSimFeedOn(t, nil, access, size, configure...)
}

func startSimFeedOn(t *testing.T, path *shrinkingPath, access string, size int, configure ...func(member int, cfg *Config)) *simFeed {
	s := &simFeed{t: t, access: access, path: path}
	s.net = quicnet.New(t, func(p *simnet.Packet) time.Duration {
		delay := 10 * time.Millisecond
		for _, addr := range []net.Addr{p.From, p.To} {
			ip := addr.(*net.UDPAddr).IP.String()
			if _, lost := s.lost.Load(ip); lost {
				return quicnet.Lost
			}
			if more, far := s.far.Load(ip); far {
				delay += more.(time.Duration)
			}
		}
		return delay
	})
	for i := range size {
		cfg := localConfig(t, fmt.Sprint("member-", i))
		cfg.Network.Listen, cfg.Network.Open = []string{quicAt(s.nextIP())}, access == openToAll
		if access == byKey {
			cfg.Network.Secret = gate.Secret{1}.Encode() // so that loopback admits no peer
		}
		isPrivate := access == byInvite || access == asFeed
		switch {
		case i == 0:
			cfg.Network.Private = isPrivate
		case !isPrivate:
			cfg.Network.Bootstrap = []string{s.members[0].address()}
		default:
			cfg.Network.Invite = s.invite(InviteOptions{}).Encode()
		}
		for _, change := range configure {
			change(i, &cfg)
		}
		s.members = append(s.members, &simMember{cfg: cfg})
		s.startMembers(s.members[i])
	}
	if access == asFeed {
		_, err := s.members[0].Replica().EditAccess(t.Context(), func(a *gossipstate.Access, _ wire.ID) ([]gossipstate.Mutation, error) {
			return a.Publish("main")
		})
		require.NoError(t, err)
	}
	s.write("tea", "3")
	time.Sleep(15 * time.Second) // the members meet each other, and store their peers
	if access == byInvite {
		s.token = s.invite(InviteOptions{Uses: 10, ReadOnly: true, Addrs: []string{s.entry().address()}})
		s.link.Peers, _ = bootstrap.ParseSeeds(convert(s.members, func(m *simMember) string { return m.address() }))
		slices.Reverse(s.link.Peers)
		return s
	}
	var err error
	s.link, err = s.entry().Link(t.Context(), "")
	require.NoError(t, err)
	require.Len(t, s.link.Peers, size)
	return s
}

func quicAt(ip string) string { return "/ip4/" + ip + "/udp/8000/quic-v1" }

func (s *simFeed) nextIP() string {
	s.hosts++
	return fmt.Sprint("127.0.9.", s.hosts)
}

func (s *simFeed) transport() libp2p.Option {
	if s.path != nil {
		return s.net.TransportThrough(s.bitsPerSecond, s.path.socket)
	}
	return s.net.Transport(s.bitsPerSecond)
}

func (s *simFeed) entry() *simMember { return s.members[len(s.members)-1] }

func (s *simFeed) invite(o InviteOptions) invite.Token {
	token, err := s.members[0].CreateInvite(s.t.Context(), o)
	require.NoError(s.t, err)
	return token
}

func (s *simFeed) startMembers(members ...*simMember) {
	for _, m := range members {
		m.running = startWith(s.t, m.cfg, Options{transport: new(s.transport())})
	}
}

func (s *simFeed) stopMembers(members ...*simMember) {
	for _, m := range members {
		require.NoError(s.t, m.stop())
	}
}

func (s *simFeed) write(key, value string) {
	_, err := s.members[0].topic(s.t).Set(s.t.Context(), key, []byte(value), replica.WriteOptions{})
	require.NoError(s.t, err)
}

// subscribe starts one subscriber of each kind.
func (s *simFeed) subscribe() {
	for _, kind := range []string{readingNode, follower, plain} {
		s.addSubscriber(kind, testseed.Key(s.t))
	}
}

// nonMembers returns the subscribers that do not detect failures by themselves.
func (s *simFeed) nonMembers() []*simSubscriber {
	return slices.DeleteFunc(slices.Clone(s.subscribers), func(sub *simSubscriber) bool {
		return sub.kind == readingNode && s.access == byInvite
	})
}

// contactWithoutEntry returns the contact of a follower whose first member is down. Only an invited node is a member that
// could take its place.
func (s *simFeed) contactWithoutEntry() replica.ContactState {
	if len(s.members) == 1 && s.access != byInvite {
		return replica.ContactCutOff
	}
	return replica.ContactCurrent
}

// await waits until done is true for every subscriber.
func (s *simFeed) await(limit time.Duration, what string, done func(*simSubscriber) bool) {
	s.t.Helper()
	start := time.Now()
	for _, sub := range s.subscribers {
		for !done(sub) {
			require.Less(s.t, time.Since(start), limit, "%s: %s; its contacts were %v", sub.kind, what, sub.contacts())
			time.Sleep(20 * time.Millisecond)
		}
	}
}

// requireGossip requires that every subscriber gets a new write as a rumor, and then reports that it is current.
func (s *simFeed) requireGossip() {
	s.t.Helper()
	if len(s.subscribers) == 0 {
		return
	}
	key := fmt.Sprint("at/", time.Now().UnixMilli())
	var written time.Time
	s.await(20*time.Second, "a write arrives by gossip", func(sub *simSubscriber) bool {
		if time.Since(written) >= 500*time.Millisecond {
			written = time.Now()
			s.write(key, written.String())
		}
		return sub.heard(key)
	})
	s.await(20*time.Second, "it is current", func(sub *simSubscriber) bool {
		return sub.kind == plain || sub.contact() == replica.ContactCurrent
	})
}

// requireCatchUp requires that a follower and a reader have a write within 2 s. A member redials more slowly, and so does
// a follower that has yet to redeem its invite.
func (s *simFeed) requireCatchUp() {
	s.t.Helper()
	s.write("back", "1")
	s.await(2*time.Second, "it has the write", func(sub *simSubscriber) bool {
		isFirstSync := !slices.Contains(sub.contacts(), replica.ContactCurrent)
		switch {
		case sub.kind == plain:
			return true
		case sub.kind == readingNode && (s.access == byInvite || isFirstSync):
			return true
		case s.access == byInvite && isFirstSync:
			return true
		}
		return sub.has("back")
	})
}

func (s *simFeed) requireContact(want replica.ContactState, subscribers ...*simSubscriber) {
	s.t.Helper()
	for _, sub := range subscribers {
		if sub.kind != plain {
			require.Equal(s.t, want, sub.contact(), sub.kind)
		}
	}
}

// simSubscriber is a subscriber of any kind. It records what it receives.
type simSubscriber struct {
	*simFeed
	kind string
	key  crypto.PrivKey
	cfg  Config // of a node
	ip   string
	host host.Host
	stop func()
	node *running // nil unless it is a node

	mu     sync.Mutex
	causes map[string][]replica.Cause // by key
	states []replica.ContactState
	topic  *replica.Reader // nil until it has one
}

func (s *simFeed) addSubscriber(kind string, key crypto.PrivKey) *simSubscriber {
	sub := &simSubscriber{simFeed: s, kind: kind, key: key}
	if kind == readingNode {
		sub.cfg = localConfig(s.t, fmt.Sprint("subscriber-", s.hosts))
		encoded, err := crypto.MarshalPrivateKey(key)
		require.NoError(s.t, err)
		require.NoError(s.t, os.MkdirAll(sub.cfg.DataDir, 0o700))
		require.NoError(s.t, os.WriteFile(sub.cfg.IdentityPath(), encoded, 0o600))
	}
	s.subscribers = append(s.subscribers, sub)
	sub.start()
	return sub
}

func (sub *simSubscriber) start() {
	t := sub.t
	sub.ip, sub.causes, sub.states = sub.nextIP(), map[string][]replica.Cause{}, []replica.ContactState{replica.ContactSyncing}
	link := sub.link
	link.Peers = link.Peers[:1]
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	var closeHost func() error
	if sub.kind == readingNode {
		cfg := sub.cfg
		if cfg.Network.Listen = []string{quicAt(sub.ip)}; sub.access == byInvite {
			cfg.Network.Invite = sub.token.Encode()
		} else {
			cfg.Network.Link = link.String()
		}
		n := startWith(t, cfg, Options{transport: new(sub.transport())})
		sub.node, sub.host, closeHost = n, n.bare, n.stop
		topic := &n.topic(t).Reader
		tasks.Go(func() { sub.record(ctx, topic) })
	} else {
		h, err := libp2p.New(libp2p.Identity(sub.key), libp2p.ListenAddrStrings(quicAt(sub.ip)), sub.transport(),
			libp2p.DisableIdentifyAddressDiscovery(), libp2p.ResourceManager(&network.NullResourceManager{}))
		require.NoError(t, err)
		sub.host, closeHost = h, h.Close
		run := map[string]func(context.Context, host.Host, invite.Link) error{follower: sub.follow, plain: sub.listen}[sub.kind]
		tasks.Go(func() {
			if err := run(ctx, h, link); ctx.Err() == nil {
				t.Errorf("%s has ended: %v", sub.kind, err)
			}
		})
	}
	sub.stop = sync.OnceFunc(func() {
		cancel()
		tasks.Wait()
		assert.NoError(t, closeHost())
	})
	t.Cleanup(sub.stop)
}

// crash leaves the subscriber's connections open at its members.
func (sub *simSubscriber) crash() {
	sub.lost.Store(sub.ip, true)
	sub.stop()
}

// connectTwice replaces the subscriber's connections to its first member by one in each direction. libp2p dials a
// connected peer no second time, so both sides dial at once.
func (sub *simSubscriber) connectTwice() {
	member := sub.entry().bare
	require.NoError(sub.t, sub.host.Network().ClosePeer(member.ID()))
	require.NoError(sub.t, member.Network().ClosePeer(sub.host.ID()))
	synctest.Wait() // identify drops the temporary addresses of a peer that has disconnected, also those of a new dial
	var dials sync.WaitGroup
	for from, to := range map[host.Host]host.Host{sub.host: member, member: sub.host} {
		info := peer.AddrInfo{ID: to.ID(), Addrs: to.Network().ListenAddresses()}
		dials.Go(func() { assert.NoError(sub.t, from.Connect(sub.t.Context(), info)) })
	}
	dials.Wait()
}

func (sub *simSubscriber) follow(ctx context.Context, h host.Host, link invite.Link) error {
	if sub.access != byInvite {
		topic, err := subscriber.Open(ctx, link.String(), subscriber.Config{Host: h, ReplaceSilent: !sub.keepConns})
		if err != nil {
			return err
		}
		sub.record(ctx, topic.Reader)
		return topic.Close()
	}
	err := sub.token.Redeem(ctx, h, nil)
	if err != nil {
		return err
	}
	cfg := replica.DefaultConfig(sub.token.Network)
	if cfg.Gate, err = replica.NewGate(sub.token.Authorities...); err != nil {
		return err
	}
	cfg.Peers, cfg.ReplaceSilent = sub.token.Peers, !sub.keepConns
	ps, err := pubsub.NewGossipSub(ctx, cfg.Gate.Guard(h))
	if err != nil {
		return err
	}
	f, err := replica.Subscribe(h, ps, cfg)
	if err != nil {
		return err
	}
	defer f.Close()
	go f.Run(ctx)
	topic, err := f.Topic("main")
	if err == nil {
		sub.record(ctx, topic)
	}
	return err
}

// listen is an application with plain gossipsub, which must redial by itself.
func (sub *simSubscriber) listen(ctx context.Context, h host.Host, _ invite.Link) error {
	const rustLimit = 65_536
	ps, err := pubsub.NewGossipSub(ctx, h, pubsub.WithMaxMessageSize(rustLimit))
	if err != nil {
		return err
	}
	topic, err := ps.Join(mainTopic, pubsub.WithTopicMessageIdFn(replica.MessageID))
	if err != nil {
		return err
	}
	rumors, err := topic.Subscribe()
	if err == nil && sub.access == byInvite {
		err = sub.token.Redeem(ctx, h, nil)
	}
	for attempt := 0; err == nil && ctx.Err() == nil; {
		if len(h.Network().Peers()) == 0 {
			member := sub.link.Peers[attempt%len(sub.link.Peers)] // the next round tries another
			if bootstrap.Dial(ctx, h, conns.Command, member) == nil && sub.access == byKey {
				_, _ = proveKey(ctx, h, member, sub.link.Network, *sub.link.Key) // a failure closes the connection
			}
			attempt++
		}
		next, cancel := context.WithTimeout(ctx, time.Second)
		m, timeout := rumors.Next(next)
		if cancel(); timeout != nil {
			continue
		}
		var u wire.Update
		u, err = wire.UnmarshalUpdate(m.GetData())
		for _, e := range u.Entries {
			sub.note(e.Key, replica.CauseRumor)
		}
	}
	return err
}

// record follows topic until ctx ends.
func (sub *simSubscriber) record(ctx context.Context, topic *replica.Reader) {
	sub.mu.Lock()
	sub.topic = topic
	sub.mu.Unlock()
	var watch sync.WaitGroup
	defer watch.Wait()
	watch.Go(func() {
		for contact := range topic.WatchContact(ctx) {
			sub.mu.Lock()
			sub.states = append(sub.states, contact.State)
			sub.mu.Unlock()
		}
	})
	for event := range topic.Watch(ctx, "") {
		sub.note(event.New.Key, event.Cause)
	}
}

func (sub *simSubscriber) note(key string, cause replica.Cause) {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	sub.causes[key] = append(sub.causes[key], cause)
}

func (sub *simSubscriber) has(key string) bool {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	return len(sub.causes[key]) > 0
}

func (sub *simSubscriber) heard(key string) bool {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	return slices.Contains(sub.causes[key], replica.CauseRumor)
}

func (sub *simSubscriber) contacts() []replica.ContactState {
	sub.mu.Lock()
	defer sub.mu.Unlock()
	return slices.Clone(sub.states)
}

func (sub *simSubscriber) contact() replica.ContactState {
	all := sub.contacts()
	return all[len(all)-1]
}
