package gossipstate

import (
	"crypto/ed25519"
	"fmt"
	"maps"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// tester is implemented by both testing.T and rapid.T.
type tester interface {
	require.TestingT
	Helper()
}

var (
	testDomain = wire.Domain{Network: "test", Topic: "main"}
	testStart  = time.Unix(1_700_000_000, 0)
)

// author is an owner with its key, its own replica, and the history of all states that it has signed.
type author struct {
	self    Self
	sign    wire.Signer
	state   *State
	history map[moment]map[string]Entry
}

// moment identifies one digest of an owner. The root distinguishes the forks of an owner that equivocates.
type moment struct {
	generation Generation
	version    Version
	root       Root
}

func momentOf(d *Digest) moment { return moment{d.Generation, d.Version, d.Root} }

func newAuthor(seed byte) *author {
	key := testKey(seed)
	return &author{
		self:    Self{ID: ID(key.Public().(ed25519.PublicKey)), Generation: 1},
		sign:    func(message []byte) []byte { return signOnce(seed, key, message) },
		state:   New(DefaultConfig(testDomain)),
		history: map[moment]map[string]Entry{},
	}
}

// Random schedules produce the same keys, signatures and updates repeatedly. They are cached, because computing them
// would dominate the running time.
var (
	testKeys   = map[byte]ed25519.PrivateKey{}
	signatures = map[signed][]byte{}
	verified   = map[string]wire.Verified{}
)

const maxRemembered = 1 << 14 // limit of the caches, which are cleared when full

type signed struct {
	seed    byte
	message string
}

func testKey(seed byte) ed25519.PrivateKey {
	if testKeys[seed] == nil {
		testKeys[seed] = ed25519.NewKeyFromSeed(append(make([]byte, 31), seed))
	}
	return testKeys[seed]
}

func signOnce(seed byte, key ed25519.PrivateKey, message []byte) []byte {
	what := signed{seed, string(message)}
	signature, known := signatures[what]
	if !known {
		if len(signatures) >= maxRemembered {
			clear(signatures)
		}
		signature = ed25519.Sign(key, message)
		signatures[what] = signature
	}
	return signature
}

// write commits mutations, and records the resulting state in the history.
func (a *author) write(t tester, now time.Time, mutations ...Mutation) Result {
	t.Helper()
	r, err := a.try(now, mutations...)
	require.NoError(t, err)
	return r
}

func (a *author) try(now time.Time, mutations ...Mutation) (Result, error) {
	return a.tryForgetting(now, 0, mutations...)
}

func (a *author) tryForgetting(now time.Time, forgetBefore uint64, mutations ...Mutation) (Result, error) {
	p, err := a.state.Prepare(a.self, mutations, a.sign, now, forgetBefore)
	if err != nil {
		return Result{}, err
	}
	r := a.state.Install(p)
	a.signed(p)
	return r, nil
}

// signed records the state of p in a's history.
func (a *author) signed(p *Pending) {
	d, entries := p.Digest(), map[string]Entry{}
	for _, e := range p.Entries() {
		entries[e.Key] = e
	}
	a.history[momentOf(&d)] = entries
}

// entriesOf returns a replica's copy of owner as a plain map.
func entriesOf(s *State, owner ID) map[string]Entry {
	entries := map[string]Entry{}
	for _, rec := range s.ListOwned(owner, "") {
		entries[rec.Entry.Key] = *rec.Entry
	}
	return entries
}

// updates returns the updates for a replica that holds want, after encoding, decoding and verifying them.
func (a *author) updates(t tester, want wire.Want, maxBytes int) []wire.Verified {
	t.Helper()
	want.Owner = a.self.ID
	var verified []wire.Verified
	for _, u := range a.state.Updates(want, maxBytes) {
		verified = append(verified, overWire(t, u))
	}
	return verified
}

func overWire(t tester, u Update) wire.Verified {
	t.Helper()
	encoded := wire.MarshalUpdate(&u)
	if v, known := verified[string(encoded)]; known {
		return v
	}
	decoded, err := wire.UnmarshalUpdate(encoded)
	require.NoError(t, err)
	v, err := wire.Verify(testDomain, decoded)
	require.NoError(t, err)
	if len(verified) >= maxRemembered {
		clear(verified)
	}
	if len(encoded) < wire.MaxRumor {
		verified[string(encoded)] = v
	}
	return v
}

// snapshot applies a's complete state to replica.
func (a *author) snapshot(t tester, replica *State) Result {
	t.Helper()
	var last Result
	for _, v := range a.updates(t, wire.Want{}, wire.MaxFrame) {
		r, err := replica.Apply(&v, ID{}, testStart)
		require.NoError(t, err)
		last = r
	}
	return last
}

// requireExact checks the invariant of Apply: replica's copy of a is exactly the state that a signed at that digest.
func (a *author) requireExact(t tester, replica *State) {
	t.Helper()
	d, _, held := replica.Digest(a.self.ID)
	if !held {
		require.Empty(t, replica.ListOwned(a.self.ID, ""))
		return
	}
	signed, known := a.history[momentOf(&d)]
	require.True(t, known, "generation %d version %d was never signed", d.Generation, d.Version)
	require.True(t, maps.EqualFunc(signed, entriesOf(replica, a.self.ID), func(x, y Entry) bool { return sameEntry(&x, &y) }),
		"the copy is not the one that was signed")
}

// set returns a mutation that writes value under key.
func set(key, value string) Mutation { return Mutation{Key: key, Value: []byte(value)} }

func del(key string) Mutation { return Mutation{Key: key, Delete: true} }

// read returns the merged value of key, or "" if it is absent.
func read(s *State, key string) string {
	if rec := s.Get(key); rec.Live() {
		return string(rec.Entry.Value)
	}
	return ""
}

func keyName(i int) string { return fmt.Sprintf("key/%d", i) }
