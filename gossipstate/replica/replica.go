package replica

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/crypto/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/replica/internal/probe"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// closeTimeout bounds Close, whatever peers do.
const closeTimeout = 5 * time.Second

// Replica is one node's part in the topics of a network. Make one with New, start it with Run; its methods may be called
// concurrently, and wait for Run to begin.
type Replica struct {
	cfg      Config
	host     host.Host
	bare     host.Host // for the access exchange alone: it serves everybody
	gate     *Gate     // nil: the network is open
	pubsub   *pubsub.PubSub
	self     gossipstate.ID
	sign     wire.Signer
	log      *slog.Logger
	counters counters
	topics   []string // members first
	follows  bool     // it signs nothing: the replica of a Follower

	prober *probe.Prober

	writes      map[string]*ownWrites // by topic
	commands    chan func(*loop)      // for the table, in the order in which they came
	others      chan func(*loop)      // the same for newcomers: they wait while there are commands
	established *establishedPeers
	ready       chan struct{} // closed when this node has published itself
	listless    chan struct{} // closed when it waits for its access list before that: see awaitList

	firstGeneration atomic.Uint64 // in which this node published itself; 0 before that

	begun    atomic.Bool // by Run, or by a Close that came first
	stopOnce sync.Once
	stop     chan struct{} // closed by Close: ends Run
	idle     chan struct{} // closed when the loop takes no more commands
	stopped  chan struct{} // closed when no goroutine of Run is left
}

// New prepares a replica of cfg's topics on h and ps, which stay the caller's. It starts nothing. The host's identity must be
// an Ed25519 key whose private part is in the peerstore.
func New(h host.Host, ps *pubsub.PubSub, cfg Config) (*Replica, error) {
	r, err := newReplica(h, ps, cfg)
	if err != nil {
		return nil, err
	}
	if r.sign, err = signer(h); err != nil {
		return nil, err
	}
	return r, nil
}

func newReplica(h host.Host, ps *pubsub.PubSub, cfg Config) (*Replica, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	self, err := OwnerOf(h.ID())
	if err != nil {
		return nil, err
	}
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	writes := map[string]*ownWrites{}
	for _, topic := range cfg.Topics {
		writes[topic] = &ownWrites{}
	}
	guarded := cfg.Gate.Guard(h)
	return &Replica{
		cfg: cfg, host: guarded, bare: bare(h), gate: cfg.Gate, pubsub: ps, self: self,
		log: log, prober: &probe.Prober{Host: guarded, Gater: cfg.Gater, Timeout: liveness.DialTimeout},
		topics:      append([]string{wire.Members}, cfg.Topics...),
		writes:      writes,
		commands:    make(chan func(*loop), 256),
		others:      make(chan func(*loop), 64),
		established: cfg.Inspector.establishedPeers(),
		ready:       make(chan struct{}),
		listless:    make(chan struct{}),
		stop:        make(chan struct{}),
		idle:        make(chan struct{}),
		stopped:     make(chan struct{}),
	}, nil
}

func signer(h host.Host) (wire.Signer, error) {
	key := h.Peerstore().PrivKey(h.ID())
	if key == nil {
		return nil, errors.New("the host's private key is not in its peerstore")
	}
	std, err := crypto.PrivKeyToStdKey(key)
	if err != nil {
		return nil, fmt.Errorf("host key: %w", err)
	}
	private, ok := std.(*ed25519.PrivateKey)
	if !ok {
		return nil, fmt.Errorf("host key: %T, but only Ed25519 identities can own state", std)
	}
	return func(message []byte) []byte { return ed25519.Sign(*private, message) }, nil
}

// Ready is closed when the node has published itself and its topics can be written; it stays open when that fails.
func (r *Replica) Ready() <-chan struct{} { return r.ready }

// awaitReady waits until the node has published itself: before that it writes nothing.
func (r *Replica) awaitReady(ctx context.Context) error { return r.await(ctx, r.ready) }

// await waits until done is closed. Errors: ErrStopped, ctx's.
func (r *Replica) await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.idle:
		return ErrStopped
	}
}

// Synced reports whether a sync with a peer has ended well in this process, with all that the peer had. Waits for Run to begin.
func (r *Replica) Synced(ctx context.Context) (synced bool, err error) {
	err = r.do(ctx, func(t *loop) { synced = !t.caughtUp.IsZero() })
	return synced, err
}

// AwaitSync waits until a sync with a peer has ended well in this process, with all that the peer had. Errors: ErrStopped, ctx's.
func (r *Replica) AwaitSync(ctx context.Context) error {
	var synced chan struct{}
	if err := r.do(ctx, func(t *loop) { synced = t.firstSync }); err != nil {
		return err
	}
	return r.await(ctx, synced)
}

// Counts are the replica's counters, sorted by name and label.
func (r *Replica) Counts() []Count { return r.counters.snapshot() }

// Close ends Run and waits for it, at most 5 s. It may be called more than once and from anywhere.
func (r *Replica) Close() error {
	r.stopOnce.Do(func() { close(r.stop) })
	if !r.begun.Swap(true) { // Run was never called
		close(r.idle)
		close(r.stopped)
	}
	select {
	case <-r.stopped:
		return nil
	case <-time.After(closeTimeout):
		return fmt.Errorf("replica of network %q did not stop within %s", r.cfg.Network, closeTimeout)
	}
}

// Run takes part until ctx ends or Close is called, and returns after its last goroutine has. It can run once: ErrStopped
// when it did, or when Close came before it.
func (r *Replica) Run(ctx context.Context) error {
	if r.begun.Swap(true) {
		return ErrStopped
	}
	defer close(r.stopped)
	return r.run(ctx)
}

func (r *Replica) run(ctx context.Context) error {
	t, err := newLoop(r)
	if err != nil {
		close(r.idle)
		return err
	}
	defer t.leaveTopics()
	defer func() { t.disk.close(time.Now(), t.beats(), r.log) }()
	tasks := newTasks(ctx)
	defer tasks.end()
	defer close(r.idle) // first: what waits for the table must not keep tasks from ending
	t.tasks = tasks
	if err := t.join(); err != nil {
		if ctx.Err() != nil {
			return nil // pubsub ended with it
		}
		return err
	}
	events, err := r.subscribeHost()
	if err != nil {
		return err
	}
	r.host.SetStreamHandler(r.syncProtocol(), tasks.handler(r.serveSync))
	defer r.host.RemoveStreamHandler(r.syncProtocol())
	if !r.follows {
		r.host.SetStreamHandler(r.beatProtocol(), tasks.handler(r.serveBeats))
		defer r.host.RemoveStreamHandler(r.beatProtocol())
	}
	if r.gate != nil {
		r.bare.SetStreamHandler(r.accessProtocol(), tasks.handler(r.serveList))
		defer r.bare.RemoveStreamHandler(r.accessProtocol())
		defer r.startAccessExchange(tasks)()
	}
	tasks.spawn(func(ctx context.Context) { r.followHost(ctx, events) })
	if r.cfg.Store != nil {
		tasks.spawn(func(ctx context.Context) { r.persist(ctx, &t.disk) })
	}
	introduced := make(chan error, 1)
	tasks.spawn(func(ctx context.Context) { introduced <- r.introduce(ctx) })
	return t.run(ctx, introduced)
}

// queue is where friends wait for the table, or others do.
func (r *Replica) queue(friends bool) chan func(*loop) {
	if friends {
		return r.commands
	}
	return r.others
}

// do runs f in the loop and waits for it. After an error f has not run and will not.
func (r *Replica) do(ctx context.Context, f func(*loop)) error { return r.doIn(ctx, r.commands, f) }

// doIn is do by way of a queue.
func (r *Replica) doIn(ctx context.Context, queue chan<- func(*loop), f func(*loop)) error {
	var claimed atomic.Bool // by the table, or by ctx: then f does not run
	done := make(chan struct{})
	command := func(t *loop) {
		if !claimed.Swap(true) {
			f(t)
			close(done)
		}
	}
	select {
	case queue <- command:
	case <-ctx.Done():
		return ctx.Err()
	case <-r.idle:
		return ErrStopped
	}
	select {
	case <-done:
		return nil
	case <-r.idle:
	case <-ctx.Done():
		if !claimed.Swap(true) {
			return ctx.Err()
		}
	}
	// f runs, has run or never will: it writes to what its caller reads.
	select {
	case <-done:
	case <-r.idle:
	}
	select {
	case <-done:
		return nil
	default:
		return ErrStopped
	}
}

// cancelWhenIdle cancels what a caller began when Run ends before it: Close leaves nothing on the host, whoever calls.
func (r *Replica) cancelWhenIdle(ctx context.Context, cancel context.CancelFunc) {
	select {
	case <-r.idle:
		cancel()
	case <-ctx.Done():
	}
}

// try is doIn for what must not wait: false when the queue is full.
func (r *Replica) try(queue chan<- func(*loop), f func(*loop)) bool {
	done := make(chan struct{})
	select {
	case queue <- func(t *loop) { f(t); close(done) }:
	default:
		return false
	}
	select {
	case <-done:
		return true
	case <-r.idle:
		return false
	}
}

func (r *Replica) syncProtocol() protocol.ID { return SyncProtocol(r.cfg.Network) }

func (r *Replica) beatProtocol() protocol.ID {
	return protocol.ID("/p2pnode/" + r.cfg.Network + "/beat/1.0.0")
}

// GossipTopic is the name of the gossipsub topic that carries the rumors of a state topic.
func GossipTopic(network, topic string) string {
	return "/p2pnode/" + network + "/state/" + topic + "/1"
}

// SyncProtocol is the protocol ID of the sync stream of a network: a peer that speaks it is on that network.
func SyncProtocol(network string) protocol.ID {
	return protocol.ID("/p2pnode/" + network + "/sync/1.0.0")
}

// introduce brings this node into the network: one sync first, a look whether its identity is in use, then its first
// publication. For a follower the sync is all.
func (r *Replica) introduce(ctx context.Context) error {
	if r.follows {
		r.awaitFirstSync(ctx)
		close(r.ready)
		return nil
	}
	if r.cfg.FirstSync > 0 {
		r.awaitFirstSync(ctx)
		if err := r.listenForTwin(ctx); err != nil {
			return err
		}
	}
	r.awaitList(ctx)
	var restarted bool
	var err error
	if stopped := r.do(ctx, func(t *loop) {
		_, _, restarted = t.members().state.Digest(r.self)
		err = t.publishSelf()
	}); stopped != nil {
		return nil // Run is ending
	}
	if err != nil {
		return fmt.Errorf("publishing this node: %w", err)
	}
	if restarted {
		r.syncIfUnheard(ctx)
	}
	close(r.ready)
	return nil
}

// syncIfUnheard has a sync tell of this process when its rumors go to nobody. Gossipsub at a peer that has not noticed the end of the
// last process goes on talking to that one, and never tells this one its topics. Fingerprints would take two beats to show it.
func (r *Replica) syncIfUnheard(ctx context.Context) {
	if len(r.pubsub.ListPeers(GossipTopic(r.cfg.Network, wire.Members))) > 0 {
		return
	}
	r.do(ctx, func(t *loop) {
		if l := t.randomLink(func(*link) bool { return true }); l != nil {
			l.syncAt = time.Now()
			t.dueSyncs(l.syncAt)
		}
	})
}

func (r *Replica) awaitFirstSync(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.FirstSync)
	defer cancel()
	_ = r.AwaitSync(ctx) // it goes on without
}

// OwnerOf is the owner whose key p names. Only Ed25519 identities can own state.
func OwnerOf(p peer.ID) (gossipstate.ID, error) {
	key, err := p.ExtractPublicKey()
	if err != nil {
		return gossipstate.ID{}, fmt.Errorf("peer %s: its id does not hold an Ed25519 key: %w", p, err)
	}
	if key.Type() != pb.KeyType_Ed25519 {
		return gossipstate.ID{}, fmt.Errorf("peer %s: %s key, but only Ed25519 identities can own state", p, key.Type())
	}
	raw, err := key.Raw()
	if err != nil {
		return gossipstate.ID{}, fmt.Errorf("peer %s: %w", p, err)
	}
	id := gossipstate.ID(raw)
	if id.Weak() {
		return gossipstate.ID{}, fmt.Errorf("peer %s: a point of small order, for which anybody can sign", p)
	}
	return id, nil
}

// PeerOf is the libp2p identity of owner.
func PeerOf(owner gossipstate.ID) peer.ID {
	key, err := crypto.UnmarshalEd25519PublicKey(owner[:])
	if err != nil {
		panic("replica: 32 bytes are always an Ed25519 key: " + err.Error())
	}
	id, err := peer.IDFromPublicKey(key)
	if err != nil {
		panic("replica: an Ed25519 key always has a peer id: " + err.Error())
	}
	return id
}
