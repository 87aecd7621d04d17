package gate

// This file runs real gates on connected hosts. A machine stands for a node: it has settings, a disk, and a set of writes.

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	mocknet "github.com/libp2p/go-libp2p/p2p/net/mock"
	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// machineStore is what a machine loses with its store.
type machineStore struct {
	records map[string][]byte
	writes  map[string]bool // the networks in which they were made
	grants  map[peer.ID]bool
}

func newMachineStore() machineStore {
	return machineStore{map[string][]byte{}, map[string]bool{}, map[peer.ID]bool{}}
}

func (s machineStore) clone() machineStore {
	return machineStore{maps.Clone(s.records), maps.Clone(s.writes), maps.Clone(s.grants)}
}

type machine struct {
	noReplica
	t    *testing.T
	name string
	host host.Host
	file string

	passphrase string
	bootstrap  []string
	open       bool

	mu    sync.Mutex
	store machineStore

	gate *Gate
	stop func()
}

func newMachine(t *testing.T, net mocknet.Mocknet, dir, name string) *machine {
	h, err := net.AddPeer(testseed.Key(t), multiaddr.StringCast(fmt.Sprintf("/ip4/11.0.%d.1/tcp/1", len(net.Peers()))))
	require.NoError(t, err)
	return &machine{t: t, name: name, host: h, file: filepath.Join(dir, name), store: newMachineStore(), stop: func() {}}
}

func (m *machine) Local(name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.store.records[name], nil
}

func (m *machine) SetLocal(name string, value []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.store.records[name] = value
	return nil
}

func (m *machine) LookUp(_ context.Context, p peer.ID) {
	m.mu.Lock()
	granted := m.store.grants[p]
	m.mu.Unlock()
	if granted {
		m.gate.NoteGrant(p)
	}
}

// restart starts the gate as a node does. It goes on after a refused address, as a node does if that names a known member.
func (m *machine) restart() {
	m.stop()
	g, err := New(Config{SecretFile: m.file, IgnoresDials: true})
	require.NoError(m.t, err)
	_ = bootstrap.GiveSecret(g.AddSecret, m.bootstrap)
	require.NoError(m.t, g.Attach(Attachment{
		Host: m.host, Network: "main", OwnsHost: true, Open: m.open, Secret: m.passphrase, Records: m, Replica: m,
		Log: slog.New(slog.DiscardHandler), Lags: readers.NewLags(g.Admits),
		Readers: readers.New(8, 1<<20, m.host.ConnManager()), Subscribers: readers.NewForSubscribers(8, m.host.ConnManager()),
	}))
	_, _ = bootstrap.Admit(g.Guard(m.host), m.bootstrap)
	m.gate = g
	ctx, cancel := context.WithCancel(m.t.Context())
	stop := g.Start(func(f func(context.Context)) bool { go f(ctx); return true })
	m.stop = func() {
		stop()
		cancel()
		g.Stop()
		synctest.Wait()
	}
}

func (m *machine) plainAddress() string { return fmt.Sprint(m.host.Addrs()[0], "/p2p/", m.host.ID()) }

func (m *machine) address() string { return m.plainAddress() + "/" + m.gate.Secrets()[0].Encode() }

func (m *machine) settled() []Secret {
	s, _ := m.gate.secrets.stored()
	return s.shared
}

func (m *machine) removeFile() { require.NoError(m.t, os.RemoveAll(m.file)) }

func (m *machine) wipe() {
	m.removeFile()
	m.store, m.open = newMachineStore(), false
}

// meet connects m to other until both have decided, and exchanges their state if each admits the other.
func (m *machine) meet(other *machine) (together bool) {
	require.NoError(m.t, m.host.Connect(m.t.Context(), *host.InfoFromHost(other.host)))
	synctest.Sleep(exchangeTimeout + secretGrace)
	if together = m.gate.Admits(other.host.ID()) && other.gate.Admits(m.host.ID()); together {
		for _, pair := range [][2]*machine{{m, other}, {other, m}} {
			maps.Copy(pair[0].store.writes, pair[1].store.writes)
			maps.Copy(pair[0].store.grants, pair[1].store.grants)
		}
	}
	require.NoError(m.t, m.host.Network().ClosePeer(other.host.ID()))
	synctest.Sleep(evidenceLasts + time.Second)
	m.gate.Prune()
	other.gate.Prune()
	return together
}
