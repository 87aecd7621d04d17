package worker

import (
	"context"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/sha512"
	"encoding/base64"
	"encoding/binary"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// testKeys has a key for each first byte of an ID, so that peers are ordered by their numbers.
var testKeys = sync.OnceValue(func() map[byte]ed25519.PrivateKey {
	keys, seed := map[byte]ed25519.PrivateKey{}, make([]byte, ed25519.SeedSize)
	for i := uint64(0); len(keys) < 256; i++ {
		binary.BigEndian.PutUint64(seed, i)
		key := ed25519.NewKeyFromSeed(seed)
		keys[key.Public().(ed25519.PublicKey)[0]] = key
	}
	return keys
})

func keyOf(peer byte) ed25519.PrivateKey { return testKeys()[peer] }

func idOf(peer byte) nonce.ID { return nonce.ID(keyOf(peer).Public().(ed25519.PublicKey)) }

func TestConvertedKeyBelongsToTheSameScalar(t *testing.T) {
	for peer, key := range testKeys() {
		expanded := sha512.Sum512(key.Seed())
		private, err := ecdh.X25519().NewPrivateKey(expanded[:32])
		require.NoError(t, err)
		require.Equal(t, private.PublicKey().Bytes(), montgomery(idOf(peer))[:])
	}
}

func TestDamagedSealOpensAsNothing(t *testing.T) {
	worker, submitter := Config{Self: idOf(1), Key: keyOf(1)}, Config{Self: idOf(2), Key: keyOf(2)}
	sealed, open := worker.seal(nonce.Failure{Stderr: "text"}, submitter.Self).Sealed, submitter.opener(submitter.Self)
	require.Equal(t, "text", open(sealed, worker.Self))
	for size := range len(sealed) {
		require.Empty(t, open(sealed[:size], worker.Self))
	}
	for _, other := range []nonce.ID{idOf(3), {}, {0: 1}} {
		require.Empty(t, open(sealed, other))
	}
}

func TestNothingIsSealedForAKeyOfLowOrder(t *testing.T) {
	worker := Config{Self: idOf(1), Key: keyOf(1)}
	for _, submitter := range []nonce.ID{{}, {0: 1}} {
		require.Equal(t, nonce.Failure{Cause: "failed"}, worker.seal(nonce.Failure{Cause: "failed", Stderr: "text"}, submitter))
	}
}

func TestOnlyTheWorkerAndTheSubmitterReadStandardError(t *testing.T) {
	const password = "only-on-the-worker"
	withListAndRange(t, func(t *testing.T, list bool) {
		stderr := strings.Repeat("x", nonce.MaxStderr) + password
		b, n := newBatch(list, 1, nonce.Program{Attempts: 1}), newNetwork()
		idle := func(c *Config) { c.Enabled = false }
		worker := n.start(t, 1, b.worker(everyCell), func(c *Config) {
			for name, p := range c.Programs {
				p.Run = func(context.Context, []byte) ([]byte, error) {
					return nil, &RunError{Err: errMount.Err, ExitStatus: 3, Stderr: stderr}
				}
				c.Programs[name] = p
			}
		})
		submitter, other := n.start(t, 2, b.worker(everyCell), idle), n.start(t, 3, b.worker(everyCell), idle)
		id := await(t, submitter, submit(t, submitter, b.Job)).ID
		check := func() {
			synctest.Wait()
			for p, want := range map[*peer]string{worker: board.StderrTail(stderr), submitter: board.StderrTail(stderr), other: ""} {
				exec, failure := progressOf(t, p, id).Exec, outputsOf(t, p, id)[0].Failure
				require.Equal(t, []any{3, want, 3, want}, []any{exec.ExitStatus, exec.Stderr, failure.ExitStatus, failure.Stderr})
				for _, key := range n.keys(p.cfg.Self) {
					value, _ := n.get(p.cfg.Self, key)
					require.NotContains(t, string(value), password, key)
					require.NotContains(t, string(value), base64.StdEncoding.EncodeToString([]byte("xxxxxxxxxxxx")), key)
				}
			}
		}
		check()
		settle(2 * thinAfter) // the submitter's record replaces the journal
		check()
	})
}
