package gossipstate

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// These benchmarks report ratios to a reference operation that is measured in the same loop. They use the median of all
// rounds, because a busy machine disturbs some rounds.

// stopwatch records the duration of one part of a benchmark's loop in each round.
type stopwatch []time.Duration

func (w *stopwatch) time(f func()) {
	start := time.Now()
	f()
	*w = append(*w, time.Since(start))
}

// per returns the median duration of a round divided by its n operations, in nanoseconds.
func (w stopwatch) per(n int) float64 {
	slices.Sort(w)
	return float64(w[len(w)/2].Nanoseconds()) / float64(n)
}

// benchKey returns a shared key of 20 bytes.
func benchKey(i int) string { return fmt.Sprintf("settings/room/%06d", i) }

// benchValue returns a value of 32 bytes.
func benchValue(i, round int) []byte {
	v := make([]byte, 32)
	binary.BigEndian.PutUint64(v, uint64(i))
	binary.BigEndian.PutUint64(v[8:], uint64(round))
	return v
}

func benchMutations(first, n, round int) []Mutation {
	mutations := make([]Mutation, n)
	for i := range mutations {
		mutations[i] = Mutation{Key: benchKey(first + i), Value: benchValue(i, round)}
	}
	return mutations
}

// benchAuthor returns an author that keeps no history and caches no signatures.
func benchAuthor(i int) *author {
	seed := make([]byte, ed25519.SeedSize)
	binary.BigEndian.PutUint32(seed, uint32(i))
	key := ed25519.NewKeyFromSeed(seed)
	a := newAuthor(0)
	a.self.ID = ID(key.Public().(ed25519.PublicKey))
	a.sign = func(message []byte) []byte { return ed25519.Sign(key, message) }
	return a
}

func benchWrite(b *testing.B, a *author, mutations ...Mutation) {
	b.Helper()
	p, err := a.state.Prepare(a.self, mutations, a.sign, testStart, 0)
	require.NoError(b, err)
	a.state.Install(p)
}

// received encodes, decodes and verifies u, as a receiver does.
func received(b *testing.B, u Update) wire.Verified {
	b.Helper()
	decoded, err := wire.UnmarshalUpdate(wire.MarshalUpdate(&u))
	require.NoError(b, err)
	v, err := wire.Verify(testDomain, decoded)
	require.NoError(b, err)
	return v
}

// referee verifies a single signature. It is the baseline: the cost of an entry if each were signed separately.
type referee struct {
	message, signature []byte
	public             ed25519.PublicKey
}

func newReferee(a *author, u *Update) referee {
	return referee{testDomain.SigningBytes(u.Signed.Digest), u.Signed.Signature, ed25519.PublicKey(a.self.ID[:])}
}

const (
	refereeRounds = 16
	refereeEvery  = 1000 // rounds between two baseline measurements, for operations much faster than a signature
)

func (r referee) standard(b *testing.B) {
	for range refereeRounds {
		if !ed25519.Verify(r.public, r.message, r.signature) {
			b.Fatal("not verified")
		}
	}
}

func (r referee) ours(b *testing.B, u *Update) {
	for range refereeRounds {
		if err := wire.VerifyDigest(testDomain, &u.Digest, u.Signed); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkMerge applies updates of 1,000 entries, including the signature check, all hashing, the merged view and its
// events. "new" is a snapshot of an unknown owner, "changed" a delta that replaces every value, and "disjoint" a delta
// that doubles the number of keys. x-ed25519 is how many times longer it would take to verify one signature per entry,
// with this module's verifier and with the standard library's.
func BenchmarkMerge(b *testing.B) {
	const n = 1000
	a := benchAuthor(1)
	benchWrite(b, a, benchMutations(0, n, 0)...)
	snapshot := a.state.Updates(wire.Want{Owner: a.self.ID}, wire.MaxFrame)[0]
	other := benchAuthor(1)
	benchWrite(b, other, benchMutations(0, n, 0)...)
	benchWrite(b, other, benchMutations(n, n, 0)...)
	disjoint := other.state.Updates(wire.Want{Owner: a.self.ID, Generation: 1, Version: 1}, wire.MaxFrame)[0]
	benchWrite(b, a, benchMutations(0, n, 1)...)
	changed := a.state.Updates(wire.Want{Owner: a.self.ID, Generation: 1, Version: 1}, wire.MaxFrame)[0]
	base := received(b, snapshot)
	for _, c := range []struct {
		name string
		u    Update
	}{{"new", snapshot}, {"changed", changed}, {"disjoint", disjoint}} {
		require.Len(b, c.u.Entries, n)
		b.Run(c.name, func(b *testing.B) { benchmarkMerge(b, a, &base, c.u) })
	}
}

func benchmarkMerge(b *testing.B, a *author, base *wire.Verified, u Update) {
	n := len(u.Entries)
	encoded := wire.MarshalUpdate(&u)
	ref := newReferee(a, &u)
	var decode, merge, standard, ours stopwatch
	b.ReportAllocs()
	for b.Loop() {
		s := New(DefaultConfig(testDomain))
		if u.Previous > 0 {
			_, err := s.Apply(base, ID{}, testStart)
			require.NoError(b, err)
		}
		var decoded Update
		var err error
		decode.time(func() { decoded, err = wire.UnmarshalUpdate(encoded) })
		require.NoError(b, err)
		var r Result
		merge.time(func() {
			var v wire.Verified
			if v, err = wire.Verify(testDomain, decoded); err == nil {
				r, err = s.Apply(&v, ID{}, testStart)
			}
		})
		require.NoError(b, err)
		require.Len(b, r.Events, n)
		standard.time(func() { ref.standard(b) })
		ours.time(func() { ref.ours(b, &u) })
	}
	perEntry := merge.per(n)
	b.ReportMetric(1e3/perEntry, "M-entries/s")
	b.ReportMetric(1e3/(perEntry+decode.per(n)), "M-entries/s-from-bytes")
	b.ReportMetric(ours.per(refereeRounds)/perEntry, "x-ed25519")
	b.ReportMetric(standard.per(refereeRounds)/perEntry, "x-crypto/ed25519")
}

// BenchmarkOneChange measures rehashing the path from one changed entry to the root, in a tree of n entries. It
// includes no signature; x-crypto/ed25519 is how many times longer it takes to verify one.
func BenchmarkOneChange(b *testing.B) {
	a := benchAuthor(1)
	benchWrite(b, a, benchMutations(0, 1, 0)...)
	ref := newReferee(a, &a.state.Updates(wire.Want{Owner: a.self.ID}, wire.MaxFrame)[0])
	for _, n := range []int{10, 100, 1000, wire.MaxEntries} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			t, owner, i := benchmarkTree(b, n), ID{}, 0
			var change, signature stopwatch
			b.ReportAllocs()
			for b.Loop() {
				i++
				e := Entry{Key: keyName(i % n), Value: benchValue(i, 1), Version: Version(i + 1), Clock: 1}
				change.time(func() {
					t, _ = t.put(&owner, e, a.state.hasher)
					t.seal(a.state.hasher)
				})
				if i%refereeEvery == 1 {
					signature.time(func() { ref.standard(b) })
				}
			}
			b.ReportMetric(change.per(1), "ns/change")
			b.ReportMetric(signature.per(refereeRounds)/change.per(1), "x-crypto/ed25519")
		})
	}
}

// BenchmarkOneRumor verifies and applies rumors that change one of an owner's n entries. x-signature is the ratio of
// that time to the signature check alone.
func BenchmarkOneRumor(b *testing.B) {
	for _, n := range []int{10, 100, 1000, wire.MaxEntries} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			a := benchAuthor(1)
			benchWrite(b, a, benchMutations(0, n, 0)...)
			s := New(DefaultConfig(testDomain))
			for _, u := range a.state.Updates(wire.Want{Owner: a.self.ID}, wire.MaxFrame) {
				part := received(b, u)
				_, err := s.Apply(&part, ID{}, testStart)
				require.NoError(b, err)
			}
			var whole, signature stopwatch
			round := 0
			b.ReportAllocs()
			for b.Loop() {
				round++
				u := benchRumor(b, a, round%n, round)
				take := func() {
					v, err := wire.Verify(testDomain, u)
					if err == nil {
						_, err = s.Apply(&v, ID{}, testStart)
					}
					require.NoError(b, err)
				}
				check := func() {
					if err := wire.VerifyDigest(testDomain, &u.Digest, u.Signed); err != nil {
						b.Fatal(err)
					}
				}
				// Alternate the order, because the first signature check runs with cold caches.
				if round%2 == 0 {
					whole.time(take)
					signature.time(check)
				} else {
					signature.time(check)
					whole.time(take)
				}
			}
			b.ReportMetric(whole.per(1), "ns/rumor")
			b.ReportMetric(whole.per(1)/signature.per(1), "x-signature")
		})
	}
}

// benchRumor changes the i-th key of a, and returns the delta with only that change.
func benchRumor(b *testing.B, a *author, i, round int) Update {
	b.Helper()
	held, _, _ := a.state.Digest(a.self.ID)
	benchWrite(b, a, Mutation{Key: benchKey(i), Value: benchValue(i, round)})
	want := wire.Want{Owner: a.self.ID, Generation: held.Generation, Version: held.Version}
	u := a.state.Updates(want, wire.MaxFrame)[0]
	require.Len(b, u.Entries, 1)
	return u
}

// BenchmarkOneWrite prepares, signs and installs one write, and builds its rumor. The owner has n keys, of which a
// quarter are tombstones that must be kept. x-sign is the ratio of that time to the signature alone.
func BenchmarkOneWrite(b *testing.B) {
	for _, n := range []int{10, 100, 1000, wire.MaxEntries} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			a := benchAuthor(1)
			benchWrite(b, a, benchMutations(0, n, 0)...)
			for i := range n / 4 {
				benchWrite(b, a, del(benchKey(i)))
			}
			_, signed, _ := a.state.Digest(a.self.ID)
			message := testDomain.SigningBytes(signed.Digest)
			var write, rumor, sign stopwatch
			round := 0
			b.ReportAllocs()
			for b.Loop() {
				round++
				m := []Mutation{{Key: benchKey(n - 1 - round%(n/2)), Value: benchValue(0, round)}}
				var p *Pending
				write.time(func() {
					var err error
					p, err = a.state.Prepare(a.self, m, a.sign, testStart, uint64(testStart.UnixMilli()))
					require.NoError(b, err)
					a.state.Install(p)
				})
				rumor.time(func() {
					if _, ok := a.state.Rumor(a.self.ID, p.Digest().Version-1); !ok {
						b.Fatal("no rumor")
					}
				})
				sign.time(func() { a.sign(message) })
			}
			b.ReportMetric(write.per(1), "ns/write")
			b.ReportMetric(rumor.per(1), "ns/rumor")
			b.ReportMetric(write.per(1)/sign.per(1), "x-sign")
		})
	}
}

// BenchmarkMemory measures the live heap of a State, including the merged view. bytes/entry is the overhead beyond the
// key (20 bytes) and value (32), including the owner's share; bytes/owner is the cost of an owner with one entry.
func BenchmarkMemory(b *testing.B) {
	for _, c := range []struct {
		owners, entries int
		one             bool // write each entry in a separate commit
	}{{1000, 100, false}, {1000, 100, true}, {10000, 1, false}} {
		name := fmt.Sprintf("%dx%d", c.owners, c.entries)
		if c.one {
			name += "/one-by-one"
		}
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				before := heap()
				s := benchState(b, c.owners, c.entries, c.one)
				used := heap() - before
				content := float64(s.Totals().Bytes)
				b.ReportMetric((float64(used)-content)/float64(c.owners*c.entries), "bytes/entry")
				b.ReportMetric(float64(used)/float64(c.owners), "bytes/owner")
			}
		})
	}
}

// benchState returns a State that has received the given number of owners over the wire. All owners write the same
// keys.
func benchState(b *testing.B, owners, entries int, oneByOne bool) *State {
	b.Helper()
	s := New(DefaultConfig(testDomain))
	for i := range owners {
		a := benchAuthor(i)
		commits := [][]Mutation{benchMutations(i*entries, entries, 0)}
		if oneByOne {
			commits = slices.Collect(slices.Chunk(commits[0], 1))
		}
		held := Version(0)
		for _, commit := range commits {
			benchWrite(b, a, commit...)
			for _, u := range a.state.Updates(wire.Want{Owner: a.self.ID, Generation: 1, Version: held}, wire.MaxFrame) {
				v := received(b, u)
				r, err := s.Apply(&v, ID{}, testStart)
				require.NoError(b, err)
				require.Equal(b, Applied, r.Outcome)
			}
			held++
		}
	}
	return s
}

func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// BenchmarkSnapshotOfALargeCopy measures the two steps of serving 250,000 keys. Only the selection holds up the event loop.
func BenchmarkSnapshotOfALargeCopy(b *testing.B) {
	const keys, perCommit = 250_000, 1000
	a, cfg := benchAuthor(0), DefaultConfig(testDomain)
	cfg.Domain.Large = true
	a.state = New(cfg)
	for first := 0; first < keys; first += perCommit {
		benchWrite(b, a, benchMutations(first, perCommit, 0)...)
	}
	var selecting time.Duration
	for b.Loop() {
		began := time.Now()
		build, _ := a.state.SelectUpdates(wire.Want{Owner: a.self.ID}, wire.MaxFrame)
		selecting += time.Since(began)
		require.NotEmpty(b, build())
	}
	b.ReportMetric(float64(selecting.Milliseconds())/float64(b.N), "select-ms/op")
}
