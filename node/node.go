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
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// storeFile is the name of the state store in the data directory.
const storeFile = "state.db"

// How long a node waits for one sync before it publishes, so that it learns what it said before, and whether another process runs
// with its key.
const (
	firstSync = 5 * time.Second // with bootstrap or remembered peers
	linkSync  = 2 * time.Second // with a key that was used before, where the local link may have some: they answer within one
)

// Options are what a node is given beside its configuration.
type Options struct {
	Logger  *slog.Logger // nil: none
	Version string       // of the program, told to others
	NewList bool         // if this node is an authority that has lost its access list, it begins with an empty one, unless all of it is sound
	API     string       // where its API will answer, written into the lock file
}

// Node is one node. Make it with New and run it with Run; its other methods may be called concurrently, at any time between.
type Node struct {
	cfg     Config
	log     *slog.Logger
	info    Info
	host    host.Host
	gater   connmgr.ConnectionGater // what the profile may dial; nil: anything
	twins   *replica.TwinGater      // of the host, around gater
	gate    *replica.Gate           // around the host; nil: the network is open
	store   *store.Store
	damaged *store.CorruptError // what the store said when it was opened
	release func() error        // of the data directory

	newList bool // Options.NewList

	interfaces   *interfaces
	hidden       []netip.Prefix                        // of addresses that others are not told of
	reachability *reachability                         // nil in profile local
	endRelay     func() error                          // of the relay service; nil: there is none
	listening    atomic.Pointer[[]multiaddr.Multiaddr] // of the host; nil until it is made

	refused   refusals
	tracer    *meshTracer
	ignores   atomic.Int64 // peers whose gossipsub score is too low
	stray     *strays
	dialbacks dialbacks
	inspector replica.Inspector
	replica   *replica.Replica
	bootstrap *bootstrap.Dialer
	discovery *discovery.Discovery
	queries   *query.Service
	phis      phis

	remembered []discovery.Remembered // of earlier runs
	pools      map[string]*worker.Pool
	workers    atomic.Pointer[[]nonce.Worker]
	changed    chan struct{} // holds a token while members have changed: see membersChanged

	pubsub    *pubsub.PubSub
	endPubsub context.CancelFunc
	ready     chan struct{}
	closeOnce sync.Once
	closeErr  error
}

// New takes the data directory, makes or reads the identity, opens the store and listens. The node then takes part in
// nothing yet: call Run, or Close. Errors that a person can mend are *Error or *ConfigError.
func New(cfg Config, opts Options) (n *Node, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	n = blank(cfg, opts)
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if n.release, err = LockDir(cfg.DataDir, LockInfo{PID: os.Getpid(), Started: n.info.Started, API: opts.API}); err != nil {
		return n, err
	}
	key, err := n.identity()
	if err != nil {
		return n, err
	}
	if err = n.openStore(key); err != nil {
		return n, err
	}
	if err = n.makeHost(key); err != nil {
		return n, err
	}
	return n, n.join()
}

// blank is a node that has nothing yet.
func blank(cfg Config, opts Options) *Node {
	n := &Node{
		cfg: cfg, log: opts.Logger, ready: make(chan struct{}), changed: make(chan struct{}, 1), pools: map[string]*worker.Pool{},
		interfaces: newInterfaces(), newList: opts.NewList, hidden: prefixes(cfg.Network.NoAnnounce),
	}
	if n.log == nil {
		n.log = slog.New(slog.DiscardHandler)
	}
	n.info = Info{
		Name: cfg.Node.Name, Network: cfg.Network.Name, Profile: cfg.Profile, Topics: cfg.Network.Topics,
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

// identity reads the key of the data directory, or makes it on the first run.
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

// join makes everything that runs on the host.
func (n *Node) join() error {
	var err error
	if err = n.makePubsub(); err != nil {
		return err
	}
	n.remembered = n.readPeers()
	cfg := replica.DefaultConfig(n.cfg.Network.Name)
	cfg.Topics = n.cfg.Network.Topics
	cfg.AntiEntropy = n.cfg.Gossip.AntiEntropy
	cfg.TombstoneTTL = n.cfg.State.TombstoneTTL
	cfg.MaxMemory = n.cfg.State.MaxMemory << 20
	cfg.History = n.cfg.State.History
	cfg.Keep, cfg.KeepAfter = n.cfg.State.Keep, n.cfg.State.KeepAfter
	cfg.Description = n.description()
	cfg.Store = n.store
	cfg.Gater, cfg.Inspector = n.twins, &n.inspector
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
		quieten(&cfg)
	}
	cfg.FirstSync = n.syncPatience()
	if n.replica, err = replica.New(n.host, n.pubsub, cfg); err != nil {
		return err
	}
	if err = n.makeDiscovery(); err != nil {
		return err
	}
	if err = n.makeBootstrap(); err != nil {
		return err
	}
	if err = n.makeQueries(); err != nil {
		return err
	}
	return n.makePools()
}

// syncPatience is how long the node waits for its first sync: 0 when there is nobody to expect, or nothing to learn.
func (n *Node) syncPatience() time.Duration {
	switch {
	case n.introduced():
		return firstSync
	case n.cfg.Network.MDNS && !n.info.NewKey:
		return linkSync
	default:
		return 0
	}
}

// introduced says whether this node knows somebody to dial. The first of a network may be given its own address.
func (n *Node) introduced() bool {
	self := "/p2p/" + n.info.ID.String()
	return len(n.remembered) > 0 ||
		slices.ContainsFunc(n.cfg.Network.Bootstrap, func(addr string) bool { return !strings.HasSuffix(addr, self) })
}

func (n *Node) makeBootstrap() error {
	addrs, err := bootstrap.ParseAll(n.cfg.Network.Bootstrap)
	if err != nil {
		return err
	}
	cfg := bootstrap.DefaultConfig()
	cfg.Addrs, cfg.Foreign, cfg.Logger = addrs, n.stray.foreign, n.log
	if n.discovery != nil {
		cfg.Enough = n.discovery.Enough
	}
	n.bootstrap, err = bootstrap.New(n.host, cfg)
	return err
}

func (n *Node) makeDiscovery() error {
	cfg := discovery.DefaultConfig()
	cfg.Network, cfg.Profile, cfg.MDNS = n.cfg.Network.Name, discovery.Profile(n.cfg.Profile), n.cfg.Network.MDNS
	cfg.Logger, cfg.Introduced = n.log, n.introduced()
	_, cfg.Most = n.cfg.peers()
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
	n.discovery.Remember(n.remembered)
	return nil
}

// Run takes part in the network until ctx ends; then it releases its leases, tells the others that it leaves, and closes
// everything. It returns nil after an ordinary end, when no goroutine of the node is left.
func (n *Node) Run(ctx context.Context) error {
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx)) // leaving needs the parts for a little longer
	defer cancel()
	g, inner := errgroup.WithContext(inner)
	checked := make(chan struct{})
	g.Go(func() error { return n.checkForClone(inner, checked) })
	g.Go(func() error { return n.runReplica(inner, checked) })
	g.Go(func() error { return n.bootstrap.Run(inner) })
	g.Go(func() error { return n.discovery.Run(inner) })
	g.Go(func() error { n.queries.Run(inner); return nil })
	g.Go(func() error { n.keepPeers(inner); return nil })
	for _, pool := range n.pools {
		g.Go(func() error { return n.work(inner, pool) })
	}
	g.Go(func() error { return ended(n.describe(inner)) })
	g.Go(func() error { return ended(n.followMembers(inner)) })
	g.Go(func() error { return ended(n.samplePhi(inner)) })
	g.Go(func() error { return ended(n.followRecords(inner)) })
	g.Go(func() error { return n.stray.watch(inner) })
	if n.reachability != nil {
		g.Go(func() error { return n.reachability.run(inner) })
	}
	g.Go(func() error {
		select {
		case <-n.replica.Ready():
			close(n.ready)
		case <-inner.Done():
		}
		return nil
	})
	select {
	case <-ctx.Done():
		n.leave(inner)
	case <-inner.Done(): // a part failed
	}
	cancel()
	err := g.Wait()
	n.writePeers(context.Background()) // what discovery left behind
	return errors.Join(err, n.Close())
}

// replicaError gives a start that was refused for the sake of another node its code.
func replicaError(err error) error {
	if errors.Is(err, replica.ErrIdentityConflict) {
		return NewError(CodeIdentityConflict, err, "another node is running with this node's key; refusing to start",
			"stop the other node first; if this data directory is a copy, create a new key here with 'p2pnode init --force'")
	}
	return err
}

// ended is err, unless it only says that the node stops.
func ended(err error) error {
	if errors.Is(err, context.Canceled) || errors.Is(err, replica.ErrStopped) {
		return nil
	}
	return err
}

// leave ends this node's part in an orderly way. What does not work is said: the node stops all the same.
func (n *Node) leave(ctx context.Context) {
	select {
	case <-n.ready:
	default:
		return // nobody knows of it yet
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	releasing, stop := context.WithTimeout(ctx, releaseTimeout)
	defer stop()
	for topic, pool := range n.pools {
		if err := pool.Release(releasing); err != nil {
			n.log.Warn("cannot release leases; other workers will take them over once this node is declared dead", "topic", topic, "error", err)
		}
	}
	if err := n.replica.Leave(ctx); err != nil {
		n.log.Warn("could not notify all neighbours that this node is leaving", "error", err)
	}
}

const (
	leaveTimeout   = 6 * time.Second
	releaseTimeout = leaveTimeout / 2 // leases must not use up the time for saying that the node leaves
)

// Close closes what New opened. Run does it by itself; call it when Run was not called. It may be called again.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		var errs []error
		if n.endPubsub != nil {
			n.endPubsub()
		}
		if n.endRelay != nil {
			errs = append(errs, n.endRelay())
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

// Ready is closed once the node has published itself: its state can be read and written.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Info says what this node is.
func (n *Node) Info() Info {
	info := n.info
	info.Addrs = n.host.Addrs()
	return info
}

// Replica is the node's replicated state.
func (n *Node) Replica() *replica.Replica { return n.replica }

// Topic is the handle of a state topic; "" is the first one. Error: *replica.UnknownTopicError.
func (n *Node) Topic(name string) (*replica.Topic, error) { return n.replica.Topic(name) }

// Work is the worker pool of a state topic; "" is the first one. Error: *replica.UnknownTopicError.
func (n *Node) Work(topic string) (*worker.Pool, error) {
	if topic == "" {
		topic = n.cfg.Network.Topics[0]
	}
	pool := n.pools[topic]
	if pool == nil {
		return nil, &replica.UnknownTopicError{Topic: topic}
	}
	return pool, nil
}
