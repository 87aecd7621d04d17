// This file holds the Node type and its life cycle: New, Run and Close.

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/handler"
	"github.com/p2pnode/p2pnode/node/internal/dialback"
	"github.com/p2pnode/p2pnode/node/internal/nat"
	"github.com/p2pnode/p2pnode/node/internal/p2phost"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// storeFile is the name of the state store in the data directory.
const storeFile = "state.db"

// How long a starting node waits for a first sync before it publishes. The sync tells it what it published in earlier runs,
// and whether another process is using its key.
const (
	firstSync = 5 * time.Second // with bootstrap or remembered peers
	linkSync  = 2 * time.Second // with a previously used key and mDNS; local peers respond within 1 s
)

// Options are the inputs of a node that are not part of its configuration.
type Options struct {
	Logger  *slog.Logger // nil disables logging
	Version string       // the program version, published to peers
	NewList bool         // an authority that has lost its access list starts with an empty one, unless the list is recovered intact
	API     string       // the address of the API, written to the lock file
}

// Node is a p2pnode node. Create it with Start, or with New and then Run. Its other methods are safe for concurrent use from
// the time it is created until it is closed.
type Node struct {
	cfg           Config
	log           *slog.Logger
	info          Info
	host          host.Host
	gater         connmgr.ConnectionGater // restricts what the profile may dial; nil allows everything
	identityGater *replica.TwinGater      // the host's gater, which wraps gater
	gate          *replica.Gate           // wraps the host; nil in an open network
	store         *store.Store
	damaged       *store.CorruptError // set if the store was found damaged at startup
	release       func() error        // unlocks the data directory

	newList bool // Options.NewList

	interfaces *nat.Interfaces
	paths      *p2phost.Paths
	noAnnounce []netip.Prefix                        // addresses that are never advertised
	nat        *nat.Manager                          // nil in profile local
	closeRelay func() error                          // stops the relay service; nil if there is none
	listening  atomic.Pointer[[]multiaddr.Multiaddr] // the host's listen addresses; nil until it is created

	refused       p2phost.Refusals
	tracer        *p2phost.MeshTracer
	ignoredPeers  atomic.Int64 // peers whose gossipsub score is below the graylist threshold
	networkFilter *p2phost.NetworkFilter
	dialback      *dialback.Service
	inspector     replica.Inspector
	replica       *replica.Replica
	bootstrap     bootstrapList
	discovery     *discovery.Discovery
	queries       *query.Service
	topics        topicSet
	logConsumers  *consumerFiles
	handlers      *handler.Set
	coordinates   coordinates
	consensus     *consensus.Client
	phis          phiHistory

	self       atomic.Pointer[selfState] // what this node has published about itself; see updateSelf
	describing chan struct{}             // held during updateSelf
	reloading  sync.Mutex                // held during Reload, JoinTopic and LeaveTopic

	cachedPeers []discovery.Remembered // from the peer cache of earlier runs
	changed     chan struct{}          // signals a pending membership change; see membersChanged

	pubsub     *pubsub.PubSub
	stopPubsub context.CancelFunc
	ready      chan struct{}
	shutdown   func() error // ends the Run that Start began, and returns its result; nil without Start
	closeOnce  sync.Once
	closeErr   error

	removing sync.Mutex // serializes RemoveMember
}

// New locks the data directory, loads or creates the identity, opens the store and starts listening. The node does not join
// the network until Run is called; call Close instead to discard it. Errors that a user can fix are *Error or *ConfigError.
// Without Config.DataDir the node runs in memory.
func New(cfg Config, opts Options) (n *Node, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if !cfg.inMemory() {
		if cfg.DataDir, err = filepath.Abs(cfg.DataDir); err != nil {
			return nil, fmt.Errorf("data directory: %w", err)
		}
	}
	n = newNode(cfg, opts)
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	key, err := n.open(opts.API)
	if err != nil {
		return n, err
	}
	if err = n.makeHost(key); err != nil {
		return n, err
	}
	return n, n.makeComponents()
}

// open locks the data directory, opens the store and returns the node's key. api is written to the lock file.
func (n *Node) open(api string) (key crypto.PrivKey, err error) {
	if n.cfg.inMemory() {
		return n.openInMemory()
	}
	if n.release, err = LockDir(n.cfg.DataDir, LockInfo{PID: os.Getpid(), Started: n.info.Started, API: api}); err != nil {
		return nil, err
	}
	if key, err = n.identity(); err != nil {
		return nil, err
	}
	return key, n.openStore(key)
}

// newNode returns a Node that holds no resources yet.
func newNode(cfg Config, opts Options) *Node {
	n := &Node{
		cfg: cfg, log: opts.Logger, ready: make(chan struct{}), changed: make(chan struct{}, 1),
		interfaces: nat.NewInterfaces(manet.InterfaceMultiaddrs), newList: opts.NewList, noAnnounce: prefixes(cfg.Network.NoAnnounce),
	}
	n.describing = make(chan struct{}, 1)
	n.self.Store(&selfState{configured: cfg.Node.Tags, works: cfg.Work.Enabled})
	if n.log == nil {
		n.log = slog.New(slog.DiscardHandler)
	}
	n.info = Info{
		Name: cfg.Node.Name, Network: cfg.Network.Name, Profile: cfg.Profile,
		Version: opts.Version, Home: cfg.DataDir, Started: time.Now(), MaxClockSkew: cfg.Membership.MaxClockSkew,
	}
	if n.info.Name == "" {
		n.info.Name = hostName()
	}
	return n
}

func hostName() string {
	name, err := os.Hostname()
	if err != nil || name == "" {
		return "node"
	}
	return name[:min(len(name), 64)]
}

// identity loads the key from the data directory, or creates it on the first run.
func (n *Node) identity() (crypto.PrivKey, error) {
	file := n.cfg.IdentityPath()
	key, err := LoadIdentity(file)
	if errors.Is(err, fs.ErrNotExist) {
		n.info.NewKey = true
		key, err = MakeIdentity(file)
	}
	return key, err
}

func (n *Node) openStore(key crypto.PrivKey) error {
	path := filepath.Join(n.cfg.DataDir, storeFile)
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	if n.store, n.damaged, err = store.Open(path, time.Now()); err != nil {
		return storeError(path, err)
	}
	if n.damaged != nil {
		n.log.Error("the state store is damaged", "error", n.damaged)
	}
	if n.info.NewKey {
		if err := setNew(n.store, id); err != nil {
			return storeError(path, err)
		}
	}
	return nil
}

func storeError(path string, err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC):
		detail, hint := fmt.Sprintf("no space left for %s", path), "free some space and start again; the stored data remains valid"
		if damaged := (*store.CorruptError)(nil); errors.As(err, &damaged) {
			detail += "; " + damaged.Error()
			hint = "free some space and start again; the node then recovers its state from its peers"
		}
		return NewError(CodeDiskFull, err, detail, hint)
	default:
		return NewError(CodeStoreUnreadable, err, fmt.Sprintf("cannot open %s: %v", path, err), "check that this user can read and write the file, and that this version of p2pnode created it")
	}
}

// makeComponents creates the components that run on the host.
func (n *Node) makeComponents() error {
	topics, err := n.loadTopics()
	if err != nil {
		return err
	}
	if err = n.makePubsub(topics); err != nil {
		return err
	}
	n.cachedPeers = n.readPeers()
	cfg := replica.DefaultConfig(n.cfg.Network.Name)
	cfg.Topics = topics
	cfg.AntiEntropy, cfg.PullOnly = n.cfg.Gossip.AntiEntropy, n.cfg.Gossip.Mode == GossipPull
	cfg.TombstoneTTL = n.cfg.State.TombstoneTTL
	cfg.MaxMemory = n.cfg.State.MaxMemory << 20
	cfg.LargeState = n.cfg.Profile != ProfileWAN // a Gate selects the large limits too
	cfg.History = n.cfg.State.History
	cfg.Keep, cfg.KeepAfter = n.cfg.State.Keep, n.cfg.State.KeepAfter
	n.self.Store(&selfState{
		tags: n.loadTags(), configured: n.cfg.Node.Tags, works: n.cfg.Work.Enabled, addrs: n.initialAddrs(), coordinate: n.initialCoordinate(),
	})
	cfg.Description = n.description(n.self.Load())
	cfg.Store = n.store
	cfg.Gater, cfg.Inspector = n.identityGater, &n.inspector
	cfg.Gate = n.gate
	if cfg.AwaitList, err = n.awaitsList(); err != nil {
		return err
	}
	cfg.Logger = n.log
	cfg.Liveness.BeatInterval = n.cfg.Membership.BeatInterval
	cfg.Liveness.BeatBudget = n.cfg.Membership.BeatBudget
	cfg.Liveness.PhiSuspect = n.cfg.Membership.PhiSuspect
	cfg.Liveness.SuspicionMin = n.cfg.Membership.SuspicionMin
	cfg.Liveness.ForgetAfter = n.cfg.Membership.ForgetAfter
	cfg.Liveness.Trusting = n.cfg.Profile != ProfileWAN || n.gate != nil
	if n.cfg.Membership.Quiet {
		applyQuiet(&cfg)
	}
	cfg.FirstSync = n.firstSyncTimeout()
	if n.replica, err = replica.New(n.host, n.pubsub, cfg); err != nil {
		return err
	}
	if err = n.makeTopics(); err != nil {
		return err
	}
	if err = n.makeDiscovery(); err != nil {
		return err
	}
	if err = n.makeBootstrap(); err != nil {
		return err
	}
	n.logConsumers = &consumerFiles{dir: filepath.Join(n.cfg.DataDir, consumersDir, logConsumersDir), where: "of the log", flags: " --order total"}
	if err = n.makeQueries(); err != nil {
		return err
	}
	if err = n.makeConsensus(); err != nil {
		return err
	}
	return n.makeHandlers()
}

// firstSyncTimeout returns how long the node waits for its first sync. It is 0 if no peer is expected or there is nothing to
// learn.
func (n *Node) firstSyncTimeout() time.Duration {
	switch {
	case n.hasKnownPeers():
		return firstSync
	case n.cfg.Network.MDNS && !n.info.NewKey:
		return linkSync
	default:
		return 0
	}
}

// hasKnownPeers reports whether this node has a peer to dial. The first node of a network may list itself as a bootstrap
// peer.
func (n *Node) hasKnownPeers() bool {
	self := "/p2p/" + n.info.ID.String()
	return len(n.cachedPeers) > 0 ||
		slices.ContainsFunc(n.cfg.Network.Bootstrap, func(addr string) bool { return !strings.HasSuffix(addr, self) })
}

func (n *Node) makeBootstrap() error {
	d, err := n.newDialer(n.cfg.Network.Bootstrap)
	if err == nil {
		n.bootstrap.replace(n.cfg.Network.Bootstrap, d)
	}
	return err
}

func (n *Node) newDialer(list []string) (*bootstrap.Dialer, error) {
	addrs, err := bootstrap.ParseSeeds(list)
	if err != nil {
		return nil, err
	}
	cfg := bootstrap.DefaultConfig()
	cfg.Addrs, cfg.Foreign, cfg.Logger = addrs, n.networkFilter.Reason, n.log
	if n.discovery != nil {
		cfg.Enough = n.discovery.Enough
	}
	return bootstrap.New(n.host, cfg)
}

func (n *Node) makeDiscovery() error {
	cfg := discovery.DefaultConfig()
	cfg.Network, cfg.Profile, cfg.MDNS = n.cfg.Network.Name, discovery.Profile(n.cfg.Profile), n.cfg.Network.MDNS
	cfg.Logger, cfg.Introduced = n.log, n.hasKnownPeers()
	_, cfg.Most = n.cfg.connLimits()
	if n.cfg.Network.RelayService {
		cfg.Stay = relayStay
	}
	if n.cfg.Membership.Quiet {
		cfg.ExchangeInterval = quietExchange
	}
	var err error
	if n.discovery, err = discovery.New(n.host, cfg); err != nil {
		return err
	}
	n.discovery.Remember(n.cachedPeers)
	return nil
}

// Run joins the network and blocks until ctx is done. It then releases the node's work leases, notifies its peers that it is
// leaving, and closes the node. After a normal shutdown it returns nil, once all of the node's goroutines have exited.
func (n *Node) Run(ctx context.Context) error {
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the components must outlive ctx for a graceful leave
	defer cancel()
	g, inner := errgroup.WithContext(inner)
	checked := make(chan struct{})
	g.Go(func() error { return n.checkForClone(inner, checked) })
	g.Go(func() error { return n.runReplica(inner, checked) })
	g.Go(func() error { return n.runTopics(inner) })
	g.Go(func() error { return n.consensus.Run(inner) })
	g.Go(func() error { return n.bootstrap.Run(inner) })
	g.Go(func() error { return n.discovery.Run(inner) })
	g.Go(func() error { n.queries.Run(inner); return nil })
	g.Go(func() error { n.runCoordinates(inner); return nil })
	g.Go(func() error { n.savePeersLoop(inner); return nil })
	g.Go(func() error { return ignoreShutdown(n.describe(inner)) })
	g.Go(func() error { return ignoreShutdown(n.followMembers(inner)) })
	g.Go(func() error { return ignoreShutdown(n.samplePhi(inner)) })
	g.Go(func() error { return ignoreShutdown(n.followRecords(inner)) })
	g.Go(func() error { return n.runHandlers(inner, ctx) })
	g.Go(func() error { return n.networkFilter.Run(inner) })
	if n.nat != nil {
		g.Go(func() error { return n.nat.Run(inner) })
		g.Go(func() error { return n.paths.Run(inner, n.host, n.log) })
	}
	g.Go(func() error {
		select {
		case <-n.replica.Ready():
			<-n.handlers.Started() // so that whatever follows Ready triggers them
			close(n.ready)
		case <-inner.Done():
		}
		return nil
	})
	select {
	case <-ctx.Done():
		n.leave(inner)
	case <-inner.Done(): // a component failed
	}
	cancel()
	err := g.Wait()
	n.writePeers(context.Background()) // discovery's final peer list
	return errors.Join(err, n.close())
}

// replicaError adds the error code to a start that failed because of a duplicate identity.
func replicaError(err error) error {
	if errors.Is(err, replica.ErrIdentityConflict) {
		return NewError(CodeIdentityConflict, err, "another node is running with this node's key; refusing to start",
			"stop the other node first; if this data directory is a copy, create a new key here with 'p2pnode init --force'")
	}
	return err
}

// ignoreShutdown returns err, or nil if err only means that the node is stopping.
func ignoreShutdown(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, replica.ErrStopped) {
		return nil
	}
	return err
}

// leave leaves the network gracefully. Failures are logged and do not prevent the shutdown.
func (n *Node) leave(ctx context.Context) {
	select {
	case <-n.ready:
	default:
		return // the node has not published anything yet
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	releasing, stop := context.WithTimeout(ctx, releaseTimeout)
	defer stop()
	n.consensus.StepDown(releasing)
	for _, s := range n.topics.all() {
		if err := s.pool.Release(releasing); err != nil {
			n.log.Warn("cannot release leases; other workers will take them over once this node is declared dead", "topic", s.name, "error", err)
		}
	}
	n.flushGauges(releasing)
	if err := n.replica.Leave(ctx); err != nil {
		n.log.Warn("could not notify all neighbours that this node is leaving", "error", err)
	}
}

const (
	leaveTimeout   = 6 * time.Second
	releaseTimeout = leaveTimeout / 2 // leaves time to notify the peers
)

// Close releases everything that the node holds. A node from Start first leaves the network gracefully. A node from New needs Close only
// if Run was not called, because Run closes it. Close is idempotent.
func (n *Node) Close() error {
	if n.shutdown != nil {
		return n.shutdown()
	}
	return n.close()
}

func (n *Node) close() error {
	n.closeOnce.Do(func() {
		var errs []error
		if n.stopPubsub != nil {
			n.stopPubsub()
		}
		if n.closeRelay != nil {
			errs = append(errs, n.closeRelay())
		}
		if n.host != nil {
			errs = append(errs, n.host.Close())
		}
		if n.store != nil {
			errs = append(errs, n.store.Close())
		}
		if n.release != nil {
			errs = append(errs, n.release())
		}
		n.closeErr = errors.Join(errs...)
	})
	return n.closeErr
}

// Ready returns a channel that is closed once the node has published its own state and can serve reads and writes.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Info returns the node's identity and basic settings.
func (n *Node) Info() Info {
	info := n.info
	info.node = n
	info.Addrs, info.Topics = n.host.Addrs(), n.Topics()
	return info
}

// Replica returns the node's replicated state.
func (n *Node) Replica() *replica.Replica { return n.replica }

// Topic returns the state topic with the given name, or the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Topic(name string) (*replica.Topic, error) {
	if _, err := n.services(name); err != nil && name != topicMembers { // the replica has a topic before its first sync
		return nil, err
	}
	return n.replica.Topic(name)
}

// Work returns the worker pool of a state topic, or of the first configured topic for "". The error is a
// *replica.UnknownTopicError.
func (n *Node) Work(topic string) (*worker.Pool, error) {
	s, err := n.services(topic)
	if err != nil {
		return nil, err
	}
	return s.pool, nil
}
