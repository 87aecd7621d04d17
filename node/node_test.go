package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/nonce/worker"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// localConfig is a node of profile local with its data in a directory of the test. It also seeds crypto/rand.
func localConfig(t testing.TB, name string) Config {
	t.Helper()
	cfg := DefaultConfig(ProfileLocal)
	cfg.DataDir = filepath.Join(t.TempDir(), name)
	cfg.Node.Name = name
	cfg.Network.Name = "test"
	cfg.API.Listen = "off"
	return cfg
}

// running is a started node.
type running struct {
	*Node
	stop func() error // stops it gracefully
}

func start(t testing.TB, cfg Config) *running {
	t.Helper()
	return startWith(t, cfg, Options{})
}

func startWith(t testing.TB, cfg Config, opts Options) *running {
	t.Helper()
	opts.Version, opts.keySource = "test", testseed.Reader(t)
	n, err := New(cfg, opts)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	var ended error
	stopped := false
	stop := func() error {
		cancel()
		if !stopped {
			ended, stopped = <-done, true
		}
		return ended
	}
	t.Cleanup(func() { require.NoError(t, stop()) })
	select {
	case <-n.Ready():
	case err := <-done:
		stopped, ended = true, err
		t.Fatalf("the node did not start: %v", err)
	}
	return &running{n, stop}
}

// address returns the multiaddr at which other nodes reach n.
// address returns what the node would print for its first listener.
func (n *running) address() string { return n.WithSecret(n.plainAddress()) }

func (n *running) plainAddress() string {
	return fmt.Sprintf("%s/p2p/%s", n.Info().Listen[0], n.Info().ID)
}

func (n *running) topic(t testing.TB) *replica.Topic {
	t.Helper()
	topic, err := n.Topic("")
	require.NoError(t, err)
	return topic
}

func deadline(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// awaitValue watches until key has value.
func (n *running) awaitValue(t testing.TB, key, value string) {
	t.Helper()
	for e, err := range n.topic(t).Watch(deadline(t), key) {
		require.NoError(t, err)
		if e.Kind == replica.Put && e.New.Key == key && string(e.New.Value) == value {
			return
		}
	}
}

// awaitStatus polls until the member id has the given status.
func (n *running) awaitStatus(t *testing.T, id peer.ID, status string) {
	t.Helper()
	ctx := deadline(t)
	for {
		members, err := n.Replica().Members(ctx)
		require.NoError(t, err)
		for _, m := range members {
			if m.ID == id && m.Status == status {
				return
			}
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s is not %s", id, status)
		case <-time.After(20 * time.Millisecond): // poll, because a watch could start after the transition
		}
	}
}

func TestNodesFormANetworkAndGracefulStopIsSeenAsLeft(t *testing.T) {
	before := goleak.IgnoreCurrent()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{a.address()}
	b := start(t, cfg)
	_, err := a.topic(t).Set(context.Background(), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	b.awaitValue(t, "color", "teal")
	a.awaitStatus(t, b.Info().ID, "alive")
	require.NoError(t, b.stop())
	a.awaitStatus(t, b.Info().ID, "left")
	require.NoError(t, a.stop())
	require.EventuallyWithT(t, func(c *assert.CollectT) { require.NoError(c, goleak.Find(before)) }, time.Minute, time.Millisecond)
}

func TestANewIdentityComesFromTheKeySource(t *testing.T) {
	t.Parallel()
	identity := func(dir string, seed byte) peer.ID {
		cfg := localConfig(t, "a")
		cfg.DataDir = dir
		n, err := Start(deadline(t), cfg, Options{keySource: rand.NewChaCha8([32]byte{seed})})
		require.NoError(t, err)
		defer n.Close()
		return n.Info().ID
	}
	stored := identity(t.TempDir(), 1)
	require.Equal(t, stored, identity("", 1))
	require.NotEqual(t, stored, identity("", 2))
}

func TestARestartedNodeKeepsItsIdentityAndItsState(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	first := start(t, cfg)
	id := first.Info().ID
	require.True(t, first.Info().NewKey)
	_, err := first.topic(t).Set(context.Background(), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	require.NoError(t, first.stop())

	second := start(t, cfg)
	require.Equal(t, id, second.Info().ID)
	require.False(t, second.Info().NewKey)
	second.awaitValue(t, "color", "teal")
}

// Before it is ready, a node may lack the records of its earlier runs and would repeat work. An authority that has lost
// its access list is not ready until the list is restored.
func TestANodeDoesNotWorkBeforeItIsReady(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	key, err := makeIdentity(cfg.IdentityPath(), testseed.Reader(t))
	require.NoError(t, err)
	id, err := peer.IDFromPrivateKey(key)
	require.NoError(t, err)
	cfg.Network.Authorities = []string{id.String()}
	n, err := New(cfg, Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	_, err = n.Status(deadline(t))
	require.NoError(t, err, "it answers all the same")
	work, err := n.Work("")
	require.NoError(t, err)
	soon, end := context.WithTimeout(ctx, 100*time.Millisecond)
	defer end()
	_, err = work.Jobs(soon)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	cancel()
	require.NoError(t, <-done)
	_, err = work.Jobs(context.Background())
	require.ErrorIs(t, err, worker.ErrStopped)
}

func TestNodeWaitsForFirstSyncOnlyIfItMayFindPeers(t *testing.T) {
	t.Parallel()
	id, err := peer.Decode("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C")
	require.NoError(t, err)
	own, other := "/ip4/192.0.2.1/tcp/1/p2p/"+id.String(), "/ip4/192.0.2.1/tcp/1/p2p/12D3KooWDimrkjAuckZAjs7EV7C1rDF738DymWfeSQeofAajrZGd"
	for _, c := range []struct {
		name      string
		bootstrap []string
		mdns      bool
		newKey    bool
		want      time.Duration
	}{
		{"a new node", nil, true, true, 0},
		{"an old one, perhaps a copy, whose network may be on the link", nil, true, false, linkSync},
		{"one alone", nil, false, false, 0},
		{"the first of a network that is given its own address", []string{own}, false, false, 0},
		{"one with a bootstrap peer", []string{own, other}, false, true, firstSync},
	} {
		n := &Node{info: Info{ID: id, NewKey: c.newKey}}
		n.cfg.Network.Bootstrap, n.cfg.Network.MDNS = c.bootstrap, c.mdns
		require.Equal(t, c.want, n.firstSyncTimeout(), c.name)
	}
}

func TestDamagedStoreIsReportedAndRenamed(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	require.NoError(t, start(t, cfg).stop())
	path := filepath.Join(cfg.DataDir, storeFile)
	require.NoError(t, os.WriteFile(path, []byte("this is no store"), 0o600))

	n := start(t, cfg)
	status, err := n.Status(context.Background())
	require.NoError(t, err)
	require.Len(t, status.Problems, 1)
	require.Equal(t, codeStoreCorrupt, status.Problems[0].Code)
	kept, err := filepath.Glob(path + ".corrupt-*")
	require.NoError(t, err)
	require.Len(t, kept, 1)
	text, err := os.ReadFile(kept[0])
	require.NoError(t, err)
	require.Equal(t, "this is no store", string(text))
}

func TestHistorySettingLimitsEarlierValues(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	cfg.State.History = 2
	n := start(t, cfg)
	for _, value := range []string{"teal", "red", "grey", "black"} {
		_, err := n.topic(t).Set(t.Context(), "color", []byte(value), replica.WriteOptions{})
		require.NoError(t, err)
	}
	v, err := n.topic(t).History(t.Context(), "color", "")
	require.NoError(t, err)
	require.Len(t, v.Values, 1+2, "what stands now, and two")
	require.True(t, v.Cut)
}

func TestASecondNodeOnOneDataDirectoryIsRefused(t *testing.T) {
	t.Parallel()
	cfg := localConfig(t, "a")
	start(t, cfg)
	_, err := New(cfg, Options{})
	requireCode(t, err, CodeDataDirLocked, ExitConflict)
}

func requireCode(t *testing.T, err error, code string, exit int) {
	t.Helper()
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, code, e.Code)
	require.Equal(t, exit, ExitCode(err))
	require.NotEmpty(t, e.Hint)
}

func TestPortInUseIsAnErrorInsteadOfBeingShared(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"/ip4/127.0.0.1/tcp/%s", "/ip4/127.0.0.1/udp/%s/quic-v1"} {
		t.Run(kind, func(t *testing.T) {
			cfg := localConfig(t, "a")
			cfg.Network.Listen = []string{fmt.Sprintf(kind, "0")}
			a := start(t, cfg)
			cfg = localConfig(t, "b")
			cfg.Network.Listen = []string{a.Info().Listen[0].String()}
			_, err := New(cfg, Options{})
			requireCode(t, err, CodePortInUse, ExitConflict)
			require.ErrorContains(t, err, a.Info().Listen[0].String())
		})
	}
}

func TestUnavailableListenAddressIsAnErrorUnlessAllowed(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{"/ip4/192.0.2.1/tcp/0", "/ip4/192.0.2.1/tcp/4747", "/ip4/192.0.2.1/udp/4747/quic-v1"} {
		t.Run(lost, func(t *testing.T) {
			cfg := localConfig(t, "a")
			cfg.Profile = ProfileLAN
			cfg.Network.MDNS, cfg.Network.UPnP = false, false
			cfg.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0", lost}
			_, err := New(cfg, Options{})
			requireCode(t, err, CodeListenLost, ExitConflict)
			require.ErrorContains(t, err, "192.0.2.1")

			cfg.Network.ListenStrict = false
			n := start(t, cfg)
			require.Len(t, n.Info().Listen, 1)
			require.NoError(t, n.stop())

			cfg.Network.Listen = []string{lost}
			_, err = New(cfg, Options{})
			requireCode(t, err, CodeListenLost, ExitConflict)
		})
	}
}

func TestANodeWhoseBootstrapIsDownJoinsWhenItAppears(t *testing.T) {
	t.Parallel()
	first := localConfig(t, "a")
	first.Network.Listen = []string{ownAddress(t)}
	a := start(t, first)
	address := a.address()
	require.NoError(t, a.stop())

	cfg := localConfig(t, "b")
	cfg.Network.Bootstrap = []string{address}
	b := start(t, cfg) // b publishes without peers once its wait for a first sync times out
	status, err := b.Status(context.Background())
	require.NoError(t, err)
	require.False(t, status.Joined)
	require.Equal(t, CodeBootstrapUnreachable, status.Problems[0].Code)
	require.Contains(t, status.Bootstrap.Failures[address], "connection refused")

	again := start(t, first)
	b.awaitStatus(t, again.Info().ID, "alive")
}

// ownAddress returns a new loopback address whose port stays free while its node is down.
func ownAddress(t *testing.T) string { return fmt.Sprint("/ip4/127.0.0.1/tcp/", porttest.Reserve(t)) }

func TestANodeOfAnotherNetworkIsDroppedWithAReason(t *testing.T) {
	t.Parallel()
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Name = "other"
	app, err := libp2p.New(libp2p.Identity(testseed.Key(t)), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
	require.NoError(t, err)
	defer app.Close()
	notOurs := fmt.Sprintf("%s/p2p/%s", app.Addrs()[0], app.ID())
	cfg.Network.Bootstrap = []string{notOurs, a.address()}
	b := start(t, cfg)
	_, err = b.topic(t).Set(context.Background(), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	var status Status
	require.Eventually(t, func() bool {
		status, err = b.Status(context.Background())
		return err != nil || len(status.Bootstrap.Failures) == 2
	}, time.Minute, 20*time.Millisecond)
	require.NoError(t, err)
	require.Zero(t, status.Bootstrap.Connected)
	require.Contains(t, status.Bootstrap.Failures[notOurs], `is not a node of network "other"`)
	require.Contains(t, status.Bootstrap.Failures[a.address()], `belongs to network "test", this node to "other"`)
	require.Equal(t, CodeWrongNetwork, status.Problems[0].Code)
	require.Equal(t, CheckFail, statuses(b.Health(context.Background()))["bootstrap"])
	found, err := b.Netcheck(deadline(t), "")
	require.NoError(t, err)
	require.Equal(t, CodeWrongNetwork, found.Cause)
	require.Equal(t, CheckFail, found.Status)
	require.Eventually(t, func() bool {
		return a.networkFilter.Dropped()+b.networkFilter.Dropped() > 0 && len(a.Peers()) == 0
	}, time.Minute, 20*time.Millisecond)
	members, err := a.Replica().Members(context.Background())
	require.NoError(t, err)
	require.Len(t, members, 1)
	d, err := a.topic(t).Digest(context.Background())
	require.NoError(t, err)
	require.Zero(t, d.Owners)
}

func TestLocalProfileDialsOnlyLoopback(t *testing.T) {
	t.Parallel()
	n := start(t, localConfig(t, "a"))
	id, err := peer.Decode("12D3KooWB1bnYPCdZdifLWX3pVjKkAAjww4J7iZXdDvs4zof979C")
	require.NoError(t, err)
	err = n.host.Connect(context.Background(), peer.AddrInfo{
		ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/192.0.2.1/tcp/4747"), multiaddr.StringCast("/ip4/10.0.0.1/udp/4747/quic-v1")},
	})
	require.ErrorContains(t, err, "gater")
	for _, addr := range append(n.Info().Listen, n.Info().Addrs...) {
		ip, err := addr.ValueForProtocol(multiaddr.P_IP4)
		require.NoError(t, err)
		require.Equal(t, "127.0.0.1", ip)
	}
}

func TestASecondNodeWithTheSameKeyDoesNotStart(t *testing.T) {
	t.Parallel()
	t.Run("TCP", func(t *testing.T) { startTwins(t, "/ip4/127.0.0.1/tcp/0") })
	t.Run("QUIC", func(t *testing.T) { startTwins(t, "/ip4/127.0.0.1/udp/0/quic-v1") })
}

// startTwins starts a node that listens on listen, and then a second node with the same key. Both must report the
// duplicate identity.
func startTwins(t *testing.T, listen string) {
	a := start(t, localConfig(t, "a"))
	cfg := localConfig(t, "b")
	cfg.Network.Listen = []string{listen}
	cfg.Network.Bootstrap = []string{a.address()}
	elder := start(t, cfg)
	a.awaitStatus(t, elder.Info().ID, "alive")

	twin := localConfig(t, "twin")
	twin.Network.Bootstrap = cfg.Network.Bootstrap
	key, err := os.ReadFile(cfg.IdentityPath())
	require.NoError(t, err)
	require.NoError(t, os.MkdirAll(twin.DataDir, 0o700))
	require.NoError(t, os.WriteFile(twin.IdentityPath(), key, 0o600))
	younger, err := New(twin, Options{Version: "test", keySource: testseed.Reader(t)})
	require.NoError(t, err)
	err = younger.Run(deadline(t))
	var conflict *Error
	require.ErrorAs(t, err, &conflict)
	require.Equal(t, CodeIdentityConflict, conflict.Code)
	require.Equal(t, ExitConflict, ExitCode(err))
	require.ErrorIs(t, err, replica.ErrIdentityConflict)
	told := Metric{Name: "p2pnode_identity_conflict", Help: "1 once another process has been detected using this node's identity.", Kind: Gauge, Value: 1}
	require.Contains(t, younger.Metrics(), told)
	require.EventuallyWithT(t, func(t *assert.CollectT) { assert.Contains(t, elder.Metrics(), told) }, time.Minute, 10*time.Millisecond)
	status, err := elder.Status(deadline(t))
	require.NoError(t, err)
	require.Len(t, status.Problems, 1)
	require.Contains(t, status.Problems[0].Detail, "a copy of this node's key was started at /ip4/127.0.0.1/")
	_, err = elder.topic(t).Set(deadline(t), "color", []byte("teal"), replica.WriteOptions{})
	require.NoError(t, err)
	a.awaitValue(t, "color", "teal")
}

func TestFullDiskErrorAtStartNamesTheDamagedStore(t *testing.T) {
	t.Parallel()
	full := fmt.Errorf("state store: create: %w", syscall.ENOSPC)
	for _, c := range []struct {
		err          error
		detail, hint string
	}{
		{full, "no space left for /d/state.db", "the stored data remains valid"},
		{fmt.Errorf("%w; then: %w", &store.CorruptError{Path: "/d/state.db", Quarantine: "/d/aside", Err: errors.New("odd")}, full), "it was moved to /d/aside", "from its peers"},
	} {
		var e *Error
		require.ErrorAs(t, storeError("/d/state.db", c.err), &e)
		require.Equal(t, CodeDiskFull, e.Code)
		require.Contains(t, e.Detail, c.detail)
		require.Contains(t, e.Hint, c.hint)
	}
}
