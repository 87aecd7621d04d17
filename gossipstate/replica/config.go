// This file holds Config, its defaults and its validation.

package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/keeper"
	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Config configures a Replica. Start from DefaultConfig and change the fields that you need.
type Config struct {
	// Network is the name of the network. It is part of every protocol ID, topic and signature, which isolates networks from each other.
	// 1 to 32 characters of [a-z0-9-]. No default.
	Network string
	// Topics are the state topics to replicate in addition to "members". Each name is 1 to 32 characters of [a-z0-9-]. Default "main".
	Topics []string
	// AntiEntropy is the interval between periodic syncs with a random peer, which repair what rumors and fingerprints missed. Default
	// 10 s, range 1 s to 10 min, with 25% jitter. While the beats of Neighbours peers show the same state as this node's, the interval
	// is raised to about a minute if it is shorter.
	AntiEntropy time.Duration
	// PullOnly makes the node join no gossipsub topic, so that it neither sends, receives nor forwards rumors. State then spreads to and
	// from it by anti-entropy alone, which saves the duplicates of gossipsub but takes about two beat intervals per hop, also for
	// accusations. A follower gets no beats, and so waits for its periodic sync. Nodes of one network may differ. Default false.
	PullOnly bool
	// Neighbours is the target number of peers with which this node exchanges beats. The node opens beat streams until it has this many,
	// accepts inbound ones up to twice this many, and later closes those that it does not need. Default 4, range 3 to 64: three nodes
	// must monitor a member to declare it dead without asking other nodes, and one of four may itself be down. Each neighbour costs two
	// packets per beat interval on both sides, or 190 bytes per second (measured).
	Neighbours int
	// TombstoneTTL is how long this node keeps the tombstones of its own deleted keys, so that replicas that were offline learn of the
	// deletions. Of those that every holder has had, only about the newest 1,024 stay, and all together take at most a quarter
	// of the smallest MaxMemory. A node that is cut off from most holders keeps them longer. Default 168 h, range 1 min to 365 days.
	TombstoneTTL time.Duration
	// Keep makes this node adopt the shared keys of members that are dead or have left, so that the keys outlive their writer. It adopts
	// at most a quarter of its quota per topic, and nothing while more than half of MaxMemory is in use. Default true. Turn it off in
	// an open network that untrusted peers can reach, because their keys would also be kept forever.
	Keep bool
	// KeepAfter is how long a member must have been dead or left before its keys are adopted. Default 1 h, which 0 also selects; range 1
	// s to 15 days. The effective value is at most half of Liveness.ForgetAfter.
	KeepAfter time.Duration
	// TimeLimits makes the node forget a silent member after Liveness.ForgetAfter even if shared keys depend on it, and
	// set aside stored state that is half as old. Set it in an open network that untrusted peers can reach, because their
	// keys would otherwise stay forever. A private network or Liveness.Trusting overrides it. Default false.
	TimeLimits bool

	// MaxMemory is the memory budget for the state of all owners on all topics, in bytes, as estimated by gossipstate.Footprint. State
	// on "members" may exceed it by a sixteenth. When the budget is used up, new owners are rejected, and an established member may
	// evict members that have been known for less than half as long, unless shared keys depend on them and TimeLimits is off.
	// A Follower returns ErrMemoryFull instead. Default 256 MiB, as for
	// a node; range 4 MiB to 64 GiB. In an open network, any peer that can connect can fill the whole budget, so lower it there: 16 MiB
	// hold about 3,500 nodes with little state.
	MaxMemory int
	// LargeState lets this node own wire.MaxLargeEntries and wire.MaxLargeBytes on each topic. Without it, a node of a non-private
	// network keeps its own state within wire.MaxEntries and wire.MaxBytes. It does not limit other members. Default true.
	LargeState bool
	// History is the number of superseded values per key that this node keeps in memory for Topic.History. Default 8, range 1 to 64.
	// They are limited to 4 MiB per topic.
	History int
	// MaxClockSkew is the offset from the neighbours' wall clocks at which this node stops deleting by its own; see
	// Replica.AgreedTime. Default 1 min, which 0 also selects; range 1 s to 24 h.
	MaxClockSkew time.Duration
	// Liveness configures the failure detector; see liveness.Config.
	Liveness liveness.Config
	// FirstSync is how long the node waits at start-up for one sync before it publishes, so that it learns what it published in earlier
	// runs. Default 5 s. Use 0 for the first node of a network, which has no peer to sync with.
	FirstSync time.Duration
	// ExpectsPeers reports whether a node that has met no peer should stay ContactSyncing, for example because it has
	// bootstrap peers. empty is whether the Store has never had the network's state. The replica calls it often, from
	// one goroutine, so it must not block. If it is nil, a node that knows no members is current after FirstSync.
	ExpectsPeers func(empty bool) bool
	// Peers are nodes that a Follower or a reader dials until one of them, or a member that it has learnt, is current. It uses
	// one at first. An entry without ID stands for whichever peer answers: see bootstrap.ParseSeeds. A member does not
	// dial them. A replica that has no secret takes that of one with an ID, if that peer has granted it or is open.
	Peers []peer.AddrInfo
	// Description is the metadata that this node advertises, starting with its first publication. Replica.Describe changes it.
	Description Description
	// AdvertiseAddrs publishes the host's addresses as Description.Addrs and keeps them up to date, so that other members can list them
	// and dial this node without having met it. Default false.
	AdvertiseAddrs bool
	// Observe, if not nil, gets every event of the user's keys, and the time of its batch. Unlike a watcher it misses none. It runs in
	// the event loop, so it must not block, use the replica, or modify the event's slices.
	Observe func(topic string, at time.Time, e Event)
	// Store persists the state on disk. If it is nil, the state is kept in memory only and the node starts empty every time.
	// New and Subscribe return ErrForeignStore if it was used with another Network; see also CheckStore.
	Store *store.Store
	// Gate decides which peers take part. Set it to make the network private; then only peers to which an authority has granted
	// membership do. Create pubsub on the host that Gate.Guard returns; otherwise PullOnly is set in a private network, so that no
	// non-member learns anything. The default, nil, is the gate of a network without authorities: see Secret and Open.
	Gate *Gate
	// Secret admits this host to a network without authorities, and admits the peers that know it. It is an address that a member
	// has printed, the result of Replica.Secret, or a passphrase of at least 16 characters that all hosts share. Without it, the host
	// needs Peers and a grant to join, and starts a network with a secret of its own. A host remembers its network's secret in the
	// Store and in a file beside it, and then ignores any other. Hosts that listen only on loopback, and have no Secret, need none
	// for each other.
	Secret string
	// Open lets anyone who can reach this host join a network without authorities, and so read, overwrite and delete all its keys.
	// Default false.
	Open bool
	// MaxReaders is how many non-members this node serves the published topics to at once; see gossipstate.Access.Publish.
	// It sends further ones to other members. Default 512 (guess), range 0 to 10,000. A Follower serves none.
	MaxReaders int
	// ReaderRate is how many bytes per second all readers together get: rumors may use seven eighths, and syncs get the rest.
	// Default 32 MiB (guess), which 0 also selects; range 64 KiB to 1 GiB.
	ReaderRate int
	// AwaitGrant keeps a node that has never been admitted from becoming a reader of its published topics. Set it while
	// the node redeems an invite. Default false.
	AwaitGrant bool
	// Reader means that the host is meant to read, and expects no grant. A refusal is explained accordingly. A Follower then gives
	// other peers no state: it answers no syncs, returns no lost writes and forwards no rumors, so it can use a pubsub that was not
	// created on Gate.Guard. If all Peers have IDs, it uses only those and the members that they know. Default false.
	Reader bool
	// OwnsHost means that the host and pubsub serve only this network. The replica then disconnects non-members, and closes
	// connections that it has no room for. It implies ReplaceSilent. With the default, false, no connection is closed.
	OwnsHost bool
	// ReplaceSilent lets the replica close a connection to a node or its relay that gets no answers, although that peer answers on
	// another one. A failed path then costs seconds, instead of 30 s or more. Set it only if no pubsub topic of the application
	// is shared with those peers: stock pubsub forgets a peer's subscriptions when one of two connections closes. Default false.
	ReplaceSilent bool
	// KeepNonMember reports whether a new connection to a non-member stays open despite OwnsHost, as that to a relay must. No
	// lists are exchanged on it, and the Gate still refuses its streams. It is called concurrently, and may block until the
	// context ends. The default, nil, keeps none.
	KeepNonMember func(context.Context, network.Conn) bool
	// AwaitList applies to a configured authority that has published before. If its own access list is missing from the store or
	// damaged, it publishes nothing until a peer or an Import has restored the list. With the default, false, the authority starts with
	// its stored list if only other records are damaged, and otherwise with an empty list.
	AwaitList bool
	// Inspector is the Inspector with which pubsub was created. The replica tells it which owners are new. If it is nil, messages of new
	// owners may fill pubsub's queues.
	Inspector *Inspector
	// Gater is the host's connection gater, or nil if there is none. Probes of silent members bypass the swarm, so they consult the
	// gater directly. With a *TwinGater, a node also learns of processes with a copy of its key that were refused at start-up.
	Gater connmgr.ConnectionGater
	// Silent is called with a connection that gets no answers, before the replica closes it and dials again. The host should then dial
	// that connection's address last. It is called concurrently, and must not block. The default is nil.
	Silent func(network.Conn)
	// Logger receives the replica's infrequent log messages. If it is nil, nothing is logged. The replica does not wait for
	// it: up to 4,096 messages are queued, and further ones are dropped. Run waits at most 1 s for the queue before it returns.
	Logger *slog.Logger
}

const defaultReaderRate = 32 << 20

// DefaultConfig returns the Config for network with the defaults documented on each field.
func DefaultConfig(network string) Config {
	return Config{
		Network: network, Topics: []string{"main"}, AntiEntropy: 10 * time.Second, TombstoneTTL: 168 * time.Hour,
		Keep: true, KeepAfter: keeper.DefaultAfter, MaxMemory: holder.DefaultMemory, LargeState: true,
		MaxReaders: 512, ReaderRate: defaultReaderRate,
		Neighbours: policy.NeighboursWanted, History: gossipstate.DefaultHistoryPerKey, Liveness: liveness.DefaultConfig(), FirstSync: 5 * time.Second,
	}
}

// Validate returns an error that lists every invalid field of c with its value and range, or nil if c is valid.
func (c *Config) Validate() error {
	var faults []error
	if err := wire.CheckName("network", c.Network); err != nil {
		faults = append(faults, err)
	}
	if len(c.Topics) == 0 || len(c.Topics) >= wire.MaxTopics {
		faults = append(faults, fmt.Errorf("topics: %d given, must be 1 to %d", len(c.Topics), wire.MaxTopics-1))
	}
	for i, topic := range c.Topics {
		switch err := wire.CheckName("topic", topic); {
		case err != nil:
			faults = append(faults, err)
		case topic == wire.Members:
			faults = append(faults, fmt.Errorf("topic %q is reserved and always replicated: remove it from the list", topic))
		case slices.Contains(c.Topics[:i], topic):
			faults = append(faults, fmt.Errorf("topic %q is listed twice", topic))
		}
	}
	if slices.ContainsFunc(c.Peers, func(p peer.AddrInfo) bool { return p.ID == "" && len(p.Addrs) == 0 }) {
		faults = append(faults, errors.New("an entry of Peers has neither an ID nor an address"))
	}
	faults = append(faults,
		inRange("anti-entropy interval", c.AntiEntropy, time.Second, 10*time.Minute),
		inRange("neighbours", c.Neighbours, 3, 64),
		inRange("tombstone ttl", c.TombstoneTTL, time.Minute, 365*24*time.Hour),
		inRange("keep after", cmp.Or(c.KeepAfter, keeper.DefaultAfter), time.Second, 15*24*time.Hour),
		inRange("max memory", c.MaxMemory, 4<<20, min(64<<30, math.MaxInt/2+1)), // 1 GiB on 32-bit systems
		inRange("first sync", c.FirstSync, 0, time.Minute),
		inRange("max clock skew", cmp.Or(c.MaxClockSkew, time.Minute), time.Second, 24*time.Hour),
		inRange("max readers", c.MaxReaders, 0, 10_000),
		inRange("reader rate", cmp.Or(c.ReaderRate, defaultReaderRate), 64<<10, 1<<30),
		inRange("history", c.History, 1, 64),
		c.Description.Validate(),
		c.Liveness.Validate())
	return errors.Join(faults...)
}

func inRange[T cmp.Ordered](what string, v, least, most T) error {
	if v < least || v > most {
		return fmt.Errorf("%s %v is not between %v and %v", what, v, least, most)
	}
	return nil
}

// trusted reports whether this node is a member of a network whose peers are trusted not to fill its memory on purpose.
func (r *Replica) trusted() bool {
	return !r.follows && (r.gate.Private() || r.cfg.Liveness.Trusting && !r.OpenedByMember())
}

// keepsKeys reports whether time alone never removes a shared key from this replica.
func (r *Replica) keepsKeys() bool {
	return !r.cfg.TimeLimits || r.cfg.Liveness.Trusting || r.gate.Private()
}
