package gate

// This file plays random operations and mistakes on three networks, and checks after each:
//
//	merge    no machine holds secrets or writes of two networks
//	lockout  machines with a secret in common admit each other, and a settled one keeps its secret while it has one copy of it
//	consent  a machine gets a secret only from its settings, a grant, an open peer or a shared list

import (
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mocknet "github.com/libp2p/go-libp2p/p2p/net/mock"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

var sequences = flag.Int("sequences", 20, "how many random sequences of admission to play")

// networks has the machines p, which join by printed addresses; f, with one passphrase; l, with one plain list; and n, which are new.
type networks struct {
	t         *testing.T
	rng       *rand.Rand
	machines  []*machine
	list      []string
	networkOf map[Secret]string
	snapshots map[*machine]func() // each restores a disk
	log       []string
}

func newNetworks(t *testing.T) *networks {
	var seed [32]byte
	_, err := io.ReadFull(testseed.Reader(t), seed[:])
	require.NoError(t, err)
	w := &networks{t: t, rng: rand.New(rand.NewChaCha8(seed)), networkOf: map[Secret]string{}, snapshots: map[*machine]func(){}}
	net, dir := mocknet.New(), t.TempDir()
	for name := range strings.FieldsSeq("p1 p2 p3 f1 f2 f3 l1 l2 l3 l4 n1 n2") {
		m := newMachine(t, net, dir, name)
		m.restart()
		w.machines, w.networkOf[m.gate.Secrets()[0]] = append(w.machines, m), name
		if name[0] == 'l' {
			w.list, w.networkOf[m.gate.Secrets()[0]] = append(w.list, m.plainAddress()), "l"
		}
	}
	require.NoError(t, net.LinkAll())
	t.Cleanup(func() {
		for _, m := range w.machines {
			m.stop()
		}
		require.NoError(t, net.Close())
		if t.Failed() {
			t.Log(strings.Join(w.log, "\n"))
		}
	})
	phrase, p, f := Secret{1}, w.machines[:3], w.machines[3:6]
	w.networkOf[phrase] = "f"
	for _, m := range w.machines[1:10] {
		switch m.name[0] {
		case 'p':
			m.bootstrap = []string{p[0].address()}
		case 'f':
			m.bootstrap, m.passphrase = []string{f[0].plainAddress()}, phrase.Encode()
		default:
			m.bootstrap = w.list
		}
		m.restart()
	}
	for _, fleet := range [][]*machine{p, f} {
		require.True(t, fleet[1].meet(fleet[0]) && fleet[2].meet(fleet[0]))
	}
	return w
}

func (w *networks) pick() *machine { return w.machines[w.rng.IntN(len(w.machines))] }

func (w *networks) hasList(m *machine) bool {
	return slices.Equal(m.bootstrap, w.list) && m.passphrase == ""
}

func (m *machine) names(other *machine) bool {
	return slices.ContainsFunc(m.bootstrap, func(addr string) bool { return strings.HasPrefix(addr, other.plainAddress()) })
}

// meet lets a dial b, and checks the outcome against what both had before.
func (w *networks) meet(a, b *machine) {
	hasSecretOf := func(m, other *machine) bool {
		return slices.ContainsFunc(m.gate.secrets.toProve(), func(s Secret) bool { return slices.Contains(other.gate.Secrets(), s) })
	}
	isTold := func(m, teller *machine) bool {
		return !m.gate.HasSecret() && m.names(teller) && (teller.open || teller.store.grants[m.host.ID()])
	}
	beganByList := func(m *machine) bool {
		s, _ := m.gate.secrets.stored()
		return w.hasList(m) && (len(s.shared) == 0 || len(s.sharedBy) > 0)
	}
	isRightful := hasSecretOf(a, b) || hasSecretOf(b, a) || isTold(a, b) || isTold(b, a) || beganByList(a) && beganByList(b)
	isShutTo := func(m, other *machine) bool {
		return m.gate.IgnoresSecret() && !m.open && !m.Knows(w.t.Context(), other.host.ID())
	}
	isRightful = isRightful && !isShutTo(a, b) && !isShutTo(b, a)
	w.log = append(w.log, a.name+" meets "+b.name)
	require.Equal(w.t, isRightful, a.meet(b), "whether %s and %s admit each other", a.name, b.name)
}

// operations change a, and perhaps use b. Each is followed by a restart of a. They report whether a may now be in another network.
var operations = map[string]func(w *networks, a, b *machine) (moved bool){
	"restarts": func(*networks, *machine, *machine) bool { return false },
	"writes": func(w *networks, a, _ *machine) bool {
		if secrets := a.settled(); len(secrets) > 0 {
			a.store.writes[w.networkOf[secrets[0]]] = true
		}
		return false
	},
	"gets the address of": func(_ *networks, a, b *machine) bool { a.bootstrap = []string{b.address()}; return false },
	"also gets the address of": func(_ *networks, a, b *machine) bool {
		a.bootstrap = append(slices.Clone(a.bootstrap), b.address())
		return false
	},
	"gets the passphrase of": func(_ *networks, a, b *machine) bool { a.passphrase = b.gate.Secrets()[0].Encode(); return false },
	"gets the plain address of": func(_ *networks, a, b *machine) bool {
		if !b.names(a) { // two that name only each other have a shared list
			a.bootstrap = []string{b.plainAddress()}
		}
		return false
	},
	"gets its list again": func(w *networks, a, _ *machine) bool {
		if a.name[0] == 'l' {
			a.bootstrap, a.passphrase = w.list, ""
		}
		return false
	},
	"grants": func(_ *networks, a, b *machine) bool { a.store.grants[b.host.ID()] = true; return false },
	"opens or closes": func(w *networks, a, _ *machine) bool { // two open nodes are one network by design
		a.open = !slices.ContainsFunc(w.machines, func(m *machine) bool { return m.open })
		return false
	},
	"loses its store":       func(_ *networks, a, _ *machine) bool { a.store = newMachineStore(); return false },
	"loses its secret file": func(_ *networks, a, _ *machine) bool { a.removeFile(); return false },
	"gets an empty disk":    func(_ *networks, a, _ *machine) bool { a.wipe(); return true },
	"leaves, and gets the address of": func(_ *networks, a, b *machine) bool {
		a.wipe()
		a.bootstrap, a.passphrase = []string{b.address()}, ""
		return true
	},
	"has its disk saved, or restored": func(w *networks, a, _ *machine) bool { return w.saveOrRestore(a) },
}

func (w *networks) saveOrRestore(a *machine) (restored bool) {
	if restore := w.snapshots[a]; restore != nil {
		restore()
		return true
	}
	file, _ := os.ReadFile(a.file) // a new machine has none
	store := a.store.clone()
	w.snapshots[a] = func() {
		a.store, a.open = store.clone(), false
		require.NoError(w.t, os.WriteFile(a.file, file, 0o600))
	}
	return false
}

func (w *networks) step() {
	a, b := w.pick(), w.pick()
	if a == b {
		return
	}
	if names := slices.Sorted(maps.Keys(operations)); w.rng.IntN(3) > 0 {
		name, before := names[w.rng.IntN(len(names))], a.settled()
		w.log = append(w.log, fmt.Sprint(a.name, " ", name, " (", b.name, ")"))
		moved := operations[name](w, a, b)
		if a.restart(); !moved {
			require.Equal(w.t, before, a.settled(), "the secrets of %s", a.name)
		}
	}
	w.meet(a, b)
	if w.rng.IntN(4) == 0 {
		w.meet(w.machines[6+w.rng.IntN(2)], w.machines[8+w.rng.IntN(2)])
	}
	for _, m := range w.machines {
		held := maps.Clone(m.store.writes)
		for _, s := range m.gate.Secrets() {
			held[w.networkOf[s]] = true
		}
		require.Len(w.t, held, 1, "%s has secrets or writes of several networks", m.name)
	}
}

func TestNoSequenceOfMistakesMergesNetworksOrLocksAMemberOut(t *testing.T) {
	forEachSequence(t, func(w *networks) {
		if l := w.machines[6:10]; w.rng.IntN(2) == 0 { // the list starts in pairs
			w.meet(l[0], l[1])
			w.meet(l[2], l[3])
		}
		for range 40 {
			w.step()
		}
	})
}

func forEachSequence(t *testing.T, play func(*networks)) {
	for i := range *sequences {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { play(newNetworks(t)) })
		})
	}
}
