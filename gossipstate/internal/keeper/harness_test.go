package keeper

import (
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var (
	testDomain = wire.Domain{Network: "test", Topic: "main"}
	testConfig = Config{Keep: true, TombstoneTTL: 168 * time.Hour, ForgetAfter: 24 * time.Hour}
	testKeys   = sortedKeys(12)
)

func idOf(key ed25519.PrivateKey) gossipstate.ID {
	return gossipstate.ID(key.Public().(ed25519.PublicKey))
}

func sortedKeys(n int) (keys []ed25519.PrivateKey) {
	for i := range n {
		keys = append(keys, ed25519.NewKeyFromSeed(append(make([]byte, 31), byte(i))))
	}
	slices.SortFunc(keys, func(a, b ed25519.PrivateKey) int { return idOf(a).Compare(idOf(b)) })
	return keys
}

// network is some nodes, in the order of their ids, between which a test delivers state by hand.
type network struct {
	t     require.TestingT
	now   time.Time
	nodes []*node
}

type node struct {
	*Keeper
	net    *network
	key    ed25519.PrivateKey
	state  *gossipstate.State
	gone   map[*node]time.Time // whom it takes for dead, and since when
	events []gossipstate.Event
}

func newNetwork(t require.TestingT, nodes int) *network {
	w := &network{t: t, now: time.Unix(1_700_000_000, 0)}
	for _, key := range testKeys[:nodes] {
		w.nodes = append(w.nodes, &node{
			Keeper: New(idOf(key), testConfig), net: w, key: key, state: gossipstate.New(gossipstate.DefaultConfig(testDomain)),
			gone: map[*node]time.Time{},
		})
	}
	return w
}

func (w *network) wait(d time.Duration) { w.now = w.now.Add(d) }

func (n *node) commit(mutations ...gossipstate.Mutation) {
	if len(mutations) == 0 {
		return
	}
	sign := func(message []byte) []byte { return ed25519.Sign(n.key, message) }
	forgetBefore := uint64(n.net.now.Add(-n.cfg.TombstoneTTL).UnixMilli())
	p, err := n.state.Prepare(gossipstate.Self{ID: n.self, Generation: 1}, mutations, sign, n.net.now, forgetBefore)
	require.NoError(n.net.t, err)
	n.events = append(n.events, n.state.Install(p).Events...)
}

func (n *node) set(key, value string) { n.commit(gossipstate.Mutation{Key: key, Value: []byte(value)}) }

func (n *node) get(key string) string {
	if r := n.state.Get(key); r.Live() {
		return string(r.Entry.Value)
	}
	return ""
}

// hear gives n the own state of each of others, and withdraws what that beats, as a replica does.
func (n *node) hear(others ...*node) {
	for _, other := range others {
		held, _, _ := n.state.Digest(other.self)
		for _, u := range other.state.Updates(wire.Want{Owner: other.self, Generation: held.Generation, Version: held.Version}, wire.MaxFrame) {
			v, err := wire.Verify(testDomain, u)
			require.NoError(n.net.t, err)
			result, err := n.state.Apply(&v, other.self, n.net.now)
			require.NoError(n.net.t, err)
			n.events = append(n.events, result.Events...)
			var keys []string
			for _, e := range result.Changed {
				keys = append(keys, e.Key)
			}
			var withdrawals []gossipstate.Mutation
			for _, key := range n.state.Beaten(n.self, keys) {
				withdrawals = append(withdrawals, n.state.GetOwned(n.self, key).Withdrawal())
			}
			n.commit(withdrawals...)
		}
	}
}

// miss makes n consider others dead from now on.
func (n *node) miss(others ...*node) {
	for _, other := range others {
		n.gone[other] = n.net.now
	}
}

func (n *node) forget(other *node) { n.events = append(n.events, n.state.Drop(other.self).Events...) }

func (n *node) view() *View {
	v := &View{State: n.state, Now: n.net.now, Wall: n.net.now}
	for _, other := range n.net.nodes {
		m := Member{ID: other.self, Status: liveness.Alive}
		if since, gone := n.gone[other]; gone {
			m.Status, m.Since, m.Heard = liveness.Dead, since, since
		}
		v.Members = append(v.Members, m)
	}
	return v
}

// step commits what the keeper decides, and returns how many entries that were.
func (n *node) step() int {
	plan := n.Step(n.view())
	n.commit(plan.Withdraw...)
	n.commit(plan.Reassert...)
	n.commit(plan.Adopt...)
	return len(plan.Withdraw) + len(plan.Reassert) + len(plan.Adopt)
}

// takeOver commits a whole takeover from other.
func (n *node) takeOver(v *View, other *node, scope Scope) Count {
	t := n.Adoption(v, other.self, scope)
	for {
		copies, done := t.Next(v)
		if n.commit(copies...); done {
			return t.Count
		}
	}
}
