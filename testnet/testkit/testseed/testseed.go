// Package testseed only supports tests. It derives their identities and random bytes from one seed.
//
// P2PNODE_TEST_SEED is a number, or "fresh" for a new seed in each process. The default is 1. Each test logs the seed.
// A value depends only on the seed, the test's name and the number of earlier calls in that test.
//
// Importing this package replaces crypto/rand.Reader, so only test files may import it.
//
// Not a supported API: it may change in any release.
package testseed

import (
	"cmp"
	cryptorand "crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"

	"github.com/libp2p/go-libp2p/core/crypto"
)

const env = "P2PNODE_TEST_SEED"

var (
	fresh  = rand.Uint64()
	global = &lockedReader{source: cryptorand.Reader}

	mu    sync.Mutex
	calls = map[string]int{} // by the name of a running test
)

// The variable is set only once. cryptotest.SetGlobalRandom sets it in each test, which would race with goroutines of
// libp2p that outlive their host.
func init() {
	if testing.Testing() {
		cryptorand.Reader = global
	}
}

// Reader returns the test's next stream of random bytes. The stream is safe for concurrent use.
func Reader(t testing.TB) io.Reader {
	t.Helper()
	seed, name := seedOf(t), t.Name()
	mu.Lock()
	defer mu.Unlock()
	calls[name]++
	if calls[name] == 1 {
		t.Logf("%s=%d", env, seed)
		t.Cleanup(func() {
			mu.Lock()
			defer mu.Unlock()
			delete(calls, name)
		})
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s %d", seed, name, calls[name]))
	return &lockedReader{source: rand.NewChaCha8(sum)}
}

// Key returns the test's next Ed25519 identity.
func Key(t testing.TB) crypto.PrivKey {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(Reader(t))
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// SetGlobal makes crypto/rand read the test's next stream, until the test ends or calls it again. It panics in a
// parallel test. Goroutines share the stream in the order in which they run, so take identities from Key or Reader.
func SetGlobal(t testing.TB) {
	t.Helper()
	t.Setenv(env, os.Getenv(env)) // rules out t.Parallel
	previous := global.swap(Reader(t))
	t.Cleanup(func() { global.swap(previous) })
}

func seedOf(t testing.TB) uint64 {
	t.Helper()
	text := cmp.Or(os.Getenv(env), "1")
	if text == "fresh" {
		return fresh
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf(`%s is %q, but must be a number or "fresh"`, env, text)
	}
	return seed
}

type lockedReader struct {
	mu     sync.Mutex
	source io.Reader
}

func (r *lockedReader) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Read(b)
}

func (r *lockedReader) swap(source io.Reader) (previous io.Reader) {
	r.mu.Lock()
	defer r.mu.Unlock()
	previous, r.source = r.source, source
	return previous
}
