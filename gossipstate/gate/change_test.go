package gate

// This file plays random changes of the secret on a fleet, among leaks, rival changes, restored disks and a roll-out of the next
// passphrase. It checks:
//
//	secret   only the members that stay hold a changed secret
//	write    such a member holds no later write of another peer
//	door     a member with an unknown passphrase takes neither a write nor a change from a stranger that it does not know
//	lockout  once all have met, and the command has been repeated after rival changes, the members that stay are together

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

var nextPassphrase = Secret{2}

type fleet struct {
	*networks
	members, strangers []*machine
	leaked             []Secret
	writes             int
	made               map[Secret]madeChange // by the owner
	excused            map[*machine]bool     // it was left out, or an intruder has captured it
	captured           map[Secret]bool       // the secrets of intruders
}

type madeChange struct {
	*Change
	writes int // before it
}

func newFleet(w *networks) *fleet {
	f := &fleet{
		networks: w, members: w.machines[3:10], strangers: w.machines[10:], leaked: []Secret{{1}},
		made: map[Secret]madeChange{}, excused: map[*machine]bool{}, captured: map[Secret]bool{},
	}
	for _, m := range f.members[3:] {
		m.bootstrap = []string{f.members[0].address()}
		m.restart()
		require.True(w.t, m.meet(f.members[0]))
	}
	for _, m := range f.members[1:] {
		require.True(w.t, m.meet(f.members[0]))
	}
	return f
}

func (f *fleet) say(words ...any) { f.log = append(f.log, strings.TrimSpace(fmt.Sprintln(words...))) }

func (f *fleet) write(m *machine) {
	f.writes++
	m.store.members[m.host.ID()] = f.writes
}

// change runs the command as its user would, who leaves out the strangers on its list.
func (f *fleet) change(m *machine, secret Secret, private bool, without *machine) {
	g, stay := m.gate, map[peer.ID]time.Time{}
	rivalIsPrivate := slices.ContainsFunc(g.Rivals(), (*Change).isPrivate)
	repairs := private && len(g.Rivals()) > 0 && g.Change().Authority == m.host.ID()
	if f.excused[m] || len(m.store.members) < 2 || rivalIsPrivate || g.Private() && !repairs || f.made[secret].Change != nil {
		return
	}
	for _, other := range f.members {
		p := other.host.ID()
		rivalOmits := func(rival *Change) bool { return g.Change().Stays(p) && !rival.Stays(p) }
		isKnown := m.Knows(f.t.Context(), p) || g.Change().Stays(p)
		if other == m || isKnown && other != without && !slices.ContainsFunc(g.Rivals(), rivalOmits) {
			stay[p] = time.Now().Add(time.Second)
		} else {
			f.excused[other] = true
		}
	}
	var authority peer.ID
	if private {
		authority = m.host.ID()
	}
	c, err := g.Propose(secret, authority, stay)
	require.NoError(f.t, err)
	f.say(m.name, "changes the secret; private:", private, "members:", len(stay))
	f.made[c.Secret] = madeChange{c, f.writes}
	require.NoError(f.t, g.Make(f.t.Context(), c))
}

// intrude lets a stranger with a leaked secret write at m, or make its own change.
func (f *fleet) intrude(x, m *machine, changes bool) {
	x.wipe()
	x.passphrase = f.leaked[f.rng.IntN(len(f.leaked))].Encode()
	x.restart()
	isShut, before := m.gate.IgnoresSecret() && !m.Knows(f.t.Context(), x.host.ID()), m.settled()
	if f.write(x); changes {
		c, err := x.gate.Propose(Secret{}, "", map[peer.ID]time.Time{x.host.ID(): {}, m.host.ID(): {}})
		require.NoError(f.t, err)
		require.NoError(f.t, x.gate.Make(f.t.Context(), c))
		f.captured[c.Secret] = true
	}
	f.say(x.name, "intrudes at", m.name, "with a change:", changes)
	if together := x.meet(m); isShut {
		require.False(f.t, together, "door")
		require.Equal(f.t, before, m.settled(), "door")
	}
}

func (f *fleet) step() {
	a, b := f.members[f.rng.IntN(len(f.members))], f.members[f.rng.IntN(len(f.members))]
	before := a.gate.Change()
	switch op := f.rng.IntN(30); {
	case op < 2:
		f.change(a, []Secret{{}, nextPassphrase}[f.rng.IntN(2)], false, []*machine{nil, b}[f.rng.IntN(2)])
	case op < 3 && f.rng.IntN(2) == 0:
		f.change(a, Secret{}, true, b)
	case op < 8:
		f.intrude(f.strangers[f.rng.IntN(2)], a, op == 7)
	case op < 9:
		f.say(a.name, "gets the next passphrase")
		a.passphrase = nextPassphrase.Encode()
		a.restart()
	case op < 10:
		f.say(a.name, "loses its secret file")
		a.removeFile()
		a.restart()
	case op < 11:
		f.say(a.name, "loses its store")
		a.store = newMachineStore()
		a.restart()
	case op < 14:
		f.say(a.name, "has its disk saved or restored")
		f.saveOrRestore(a)
		a.restart()
		before = nil
	case a != b:
		f.say(a.name, "writes, and meets", b.name)
		f.write(a)
		a.meet(b)
	}
	require.False(f.t, before.retires(a.settled()...), "%s has returned to a former secret", a.name)
	f.check()
}

func (f *fleet) check() {
	for _, m := range slices.Concat(f.members, f.strangers) {
		secret := m.gate.secrets.accepted()[0]
		f.excused[m] = f.excused[m] || f.captured[secret]
		c, isChanged := f.made[secret]
		if !isChanged || len(m.settled()) == 0 {
			continue
		}
		require.True(f.t, c.Stays(m.host.ID()), "secret: %s has it", m.name)
		for author, write := range m.store.members {
			require.True(f.t, c.Stays(author) || write <= c.writes || f.isRepairOf(c, author), "write: %s has one of %s", m.name, author)
		}
	}
}

// isRepairOf reports whether a private network has left author out by a second change, which only its access list passes on.
func (f *fleet) isRepairOf(c madeChange, author peer.ID) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(f.made)), func(other madeChange) bool {
		return c.isPrivate() && other.Authority == c.Authority && other.Stays(author)
	})
}

func (f *fleet) meetAll() {
	for range 2 {
		for i, a := range f.members {
			for _, b := range f.members[:i] {
				if !f.excused[a] && !f.excused[b] && !slices.Equal(a.settled(), b.settled()) {
					a.meet(b)
					f.check()
				}
			}
		}
	}
}

func (f *fleet) finish() {
	f.say("all meet")
	for _, m := range f.members {
		if m.gate.IgnoresSecret() { // health fails, so its user takes the passphrase back
			m.passphrase = ""
		}
		m.restart()
		if len(m.store.members) < 2 && !f.excused[m] { // it cannot make a change before it has synced
			for _, other := range f.members {
				m.store.members[other.host.ID()] += 0
			}
		}
	}
	f.meetAll()
	staying := func() []*machine {
		return slices.DeleteFunc(slices.Clone(f.members), func(m *machine) bool { return f.excused[m] })
	}
	for range 3 {
		for _, m := range staying() {
			if len(m.gate.Rivals()) > 0 && !f.excused[m] {
				f.change(m, Secret{}, m.gate.Private(), nil)
				f.meetAll()
			}
		}
	}
	authorities := map[peer.ID]bool{}
	for _, c := range f.made {
		authorities[c.Authority] = c.isPrivate()
	}
	if delete(authorities, ""); len(authorities) > 1 {
		return // a login is needed
	}
	for _, a := range staying() {
		for _, b := range staying() {
			if slices.Equal(a.settled(), b.settled()) || a.gate.Private() && b.gate.Private() {
				continue
			}
			// Only the authority can repeat make-private.
			lacksAuthority := func(m *machine) bool { return m.gate.Private() && !f.authorityIsUp(m) }
			require.True(f.t, lacksAuthority(a) || lacksAuthority(b), "lockout: %s and %s stay apart", a.name, b.name)
		}
	}
}

func (f *fleet) authorityIsUp(m *machine) bool {
	return slices.ContainsFunc(f.members, func(other *machine) bool {
		return other.host.ID() == m.gate.Change().Authority && other.gate.Private() && !f.excused[other]
	})
}

func TestNoSequenceOfChangesLetsAStrangerInOrLocksAMemberOut(t *testing.T) {
	forEachSequence(t, func(w *networks) {
		f := newFleet(w)
		for range 50 {
			f.step()
		}
		f.finish()
	})
}

func TestTextOfAChangeIsReadBackOrRefusedWhole(t *testing.T) {
	p, err := peer.IDFromPrivateKey(testseed.Key(t))
	require.NoError(t, err)
	c := &Change{Secret: Secret{1}, Former: []Secret{{2}, {3}}, Authority: p, Stay: map[peer.ID]time.Time{p: time.UnixMilli(7)}}
	stored := settlement{shared: []Secret{{1}}, protected: true, wasOpen: true, change: c}
	text := string(stored.encode())
	read, damage := decodeSettlement([]byte(text))
	require.NoError(t, damage)
	require.Equal(t, stored, read)
	for _, damaged := range []string{
		strings.Replace(text, ":7", ":x", 1), strings.Replace(text, "authority:1", "authority:", 1), strings.Replace(text, "changed:", "", 1),
		text + strings.Repeat("former:"+Secret{4}.Encode()+"\n", maxFormer),
	} {
		read, damage := decodeSettlement([]byte(damaged))
		require.Error(t, damage)
		require.Nil(t, read.change)
		require.Equal(t, stored.shared, read.shared)
	}
}
