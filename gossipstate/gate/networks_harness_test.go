package gate

// This file runs real gates on connected hosts. A machine stands for a node: it has settings, a disk, and a set of writes.

import (
	"bytes"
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
	"github.com/p2pnode/p2pnode/discovery/conns"
	"github.com/p2pnode/p2pnode/gossipstate/internal/readers"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

// machineStore is what a machine loses with its store.
type machineStore struct {
	records map[string][]byte
	writes  map[string]bool // the networks in which they were made
	grants  map[peer.ID]bool
	members map[peer.ID]int // each has the number of its latest write
}

func newMachineStore() machineStore {
	return machineStore{map[string][]byte{}, map[string]bool{}, map[peer.ID]bool{}, map[peer.ID]int{}}
}

func (s machineStore) clone() machineStore {
	return machineStore{maps.Clone(s.records), maps.Clone(s.writes), maps.Clone(s.grants), maps.Clone(s.members)}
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

func (m *machine) Knows(_ context.Context, p peer.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, isMember := m.store.members[p]
	return isMember || m.store.grants[p]
}

func (m *machine) Exclude(_ context.Context, c *Change, joined bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if id := c.ID(); !bytes.Equal(m.store.records["excluded"], id[:]) {
		maps.DeleteFunc(m.store.members, func(p peer.ID, _ int) bool { return !joined && !c.Stays(p) })
		m.store.records["excluded"], m.store.grants = id[:], map[peer.ID]bool{}
	}
	return nil
}

// restart starts the gate as a node does. It goes on after a refused address, as a node does if that names a known member.
func (m *machine) restart() {
	m.stop()
	g, err := New(Config{SecretFile: m.file})
	require.NoError(m.t, err)
	_ = bootstrap.GiveSecret(g.AddSecret, m.bootstrap)
	require.NoError(m.t, g.Attach(Attachment{
		Host: m.host, Network: "main", OwnsHost: true, Open: m.open, Secret: m.passphrase, Records: m, Replica: m,
		Log: slog.New(slog.DiscardHandler), Lags: readers.NewLags(g.Admits),
		Readers:     readers.New(8, 1<<20, conns.NewClaim(m.host, conns.Reader)),
		Subscribers: readers.New(8, 0, conns.NewClaim(m.host, conns.Subscriber)),
	}))
	_, _ = bootstrap.Admit(g.Guard(m.host), m.bootstrap)
	if m.gate = g; g.Change() != nil {
		require.NoError(m.t, m.Exclude(m.t.Context(), g.Change(), false))
	}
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
	together = m.gate.Admits(other.host.ID()) && other.gate.Admits(m.host.ID())
	if m.gate.Private() && other.gate.Private() { // these machines have no access list
		together = m.gate.Change().Authority == other.gate.Change().Authority
	}
	if together {
		for _, pair := range [][2]*machine{{m, other}, {other, m}} {
			maps.Copy(pair[0].store.writes, pair[1].store.writes)
			maps.Copy(pair[0].store.grants, pair[1].store.grants)
			pair[0].store.members[pair[1].host.ID()] += 0
			for p, write := range pair[1].store.members {
				pair[0].store.members[p] = max(pair[0].store.members[p], write)
			}
		}
	}
	require.NoError(m.t, m.host.Network().ClosePeer(other.host.ID()))
	synctest.Sleep(evidenceLasts + time.Second)
	m.gate.Prune()
	other.gate.Prune()
	return together
}
