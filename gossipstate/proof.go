package gossipstate

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Proof is a Merkle inclusion proof that an owner signed one entry. It consists of the owner's signed digest, the entry, and the path
// from its leaf to the root. Verifying it requires only the names of the network and topic. It does not show that the entry is still
// current.
type Proof struct {
	Signed SignedDigest
	Entry  Entry
	Path   []ProofStep // from the leaf up; at most 256 steps
}

// ProofStep is one inner node on the path from the leaf to the root.
type ProofStep struct {
	Bit     uint8    // the first bit in which the key hashes below the node differ; decreases with each step
	Sibling [32]byte // hash of the child that is not on the path
}

// Prove returns the proof for owner's entry under key, which may be a tombstone; ok is false if there is no entry.
func (s *State) Prove(owner ID, key string) (p Proof, ok bool) {
	c := s.owners[owner]
	e := c.get(key)
	if e == nil {
		return Proof{}, false
	}
	return Proof{Signed: c.signed, Entry: *e, Path: c.tree.path(wire.KeyHash(key))}, true
}

// path returns the steps from the leaf of key, which must exist, up to the root.
func (t *tree) path(key [32]byte) []ProofStep {
	var down []ProofStep
	for c := t.top; c.inner != nil; {
		n := c.inner
		sibling := n.left
		if c = n.right; !keyBit(&key, n.bit) {
			c, sibling = n.left, n.right
		}
		down = append(down, ProofStep{Bit: n.bit, Sibling: *sibling.hash()})
	}
	slices.Reverse(down)
	return down
}

// Verify checks p for domain and returns the digest that covers the entry. Errors wrap wire.ErrMalformed, wire.ErrTooLarge,
// wire.ErrBadSignature or ErrRootMismatch.
func (p *Proof) Verify(domain wire.Domain) (Digest, error) {
	domain.Large = true // the size of a proof does not depend on that of the state
	digest, err := wire.UnmarshalDigest(p.Signed.Digest)
	if err != nil {
		return Digest{}, err
	}
	if err := wire.VerifyDigest(domain, &digest, p.Signed); err != nil {
		return Digest{}, err
	}
	if err := p.Entry.Check(); err != nil {
		return Digest{}, err
	}
	root, err := p.root()
	if err != nil {
		return Digest{}, err
	}
	if root != digest.Root || p.Entry.Version > digest.Version {
		return Digest{}, fmt.Errorf("%w: entry %.80q of %s", ErrRootMismatch, p.Entry.Key, digest.Owner)
	}
	return digest, nil
}

// root computes the Merkle root from the entry and its path.
func (p *Proof) root() (Root, error) {
	key := wire.KeyHash(p.Entry.Key)
	hash := wire.LeafHash(key, &p.Entry)
	below := 256
	for _, step := range p.Path {
		if int(step.Bit) >= below {
			return Root{}, fmt.Errorf("%w: proof with bit %d below bit %d", wire.ErrMalformed, below, step.Bit)
		}
		below = int(step.Bit)
		if keyBit(&key, step.Bit) {
			hash = wire.NodeHash(step.Sibling, hash)
		} else {
			hash = wire.NodeHash(hash, step.Sibling)
		}
	}
	return hash, nil
}

// RootOf returns the Merkle root of the entries with the given hashes, which it sorts. ok is false if a key occurs twice.
func RootOf(hashes []wire.EntryHash) (root Root, ok bool) {
	if len(hashes) == 0 {
		return Root{}, true
	}
	slices.SortFunc(hashes, func(a, b wire.EntryHash) int { return bytes.Compare(a.Key[:], b.Key[:]) })
	return subtreeHash(hashes)
}

func subtreeHash(sorted []wire.EntryHash) (hash [32]byte, ok bool) {
	bit := firstDifference(&sorted[0].Key, &sorted[len(sorted)-1].Key)
	if bit == keyBits {
		return sorted[0].Leaf, len(sorted) == 1
	}
	k := sort.Search(len(sorted), func(i int) bool { return keyBit(&sorted[i].Key, uint8(bit)) })
	left, leftOK := subtreeHash(sorted[:k])
	right, rightOK := subtreeHash(sorted[k:])
	return wire.NodeHash(left, right), leftOK && rightOK
}
