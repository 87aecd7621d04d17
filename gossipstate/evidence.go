package gossipstate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// maxEvidence is the maximum number of proofs in an Evidence. Each takes at most 1.2 KiB. The number is a guess: one proof is enough to
// alert an operator, and only owners that the replica has held can be recorded.
const maxEvidence = 1024

// ErrNoEquivocation means that two digests do not contradict each other.
var ErrNoEquivocation = errors.New("the digests do not contradict each other")

// Equivocation is the proof that an owner signed two histories: two different digests with the same generation and version. Verifying it
// requires only the names of the network and topic.
type Equivocation struct {
	Loser  SignedDigest // the digest with the smaller root, or the smaller encoding if the roots are equal
	Winner SignedDigest // the other digest, on which all replicas converge
}

// NewEquivocation builds a proof from two signed digests, given in either order. It does not check them; see Verify.
func NewEquivocation(a, b SignedDigest, aRoot, bRoot Root) Equivocation {
	if cmp.Or(bytes.Compare(aRoot[:], bRoot[:]), bytes.Compare(a.Digest, b.Digest)) > 0 {
		a, b = b, a
	}
	return Equivocation{Loser: a, Winner: b}
}

// Verify checks e for domain and returns both digests. Errors wrap wire.ErrMalformed, wire.ErrTooLarge, wire.ErrBadSignature
// or ErrNoEquivocation.
func (e *Equivocation) Verify(domain wire.Domain) (loser, winner Digest, err error) {
	if loser, err = openDigest(domain, e.Loser); err != nil {
		return Digest{}, Digest{}, err
	}
	if winner, err = openDigest(domain, e.Winner); err != nil {
		return Digest{}, Digest{}, err
	}
	if !Contradict(&loser, &winner) || loser.Compare(&winner) > 0 {
		return Digest{}, Digest{}, fmt.Errorf("%w: %s at version %d and %s at version %d",
			ErrNoEquivocation, loser.Owner, loser.Version, winner.Owner, winner.Version)
	}
	return loser, winner, nil
}

func openDigest(domain wire.Domain, signed SignedDigest) (Digest, error) {
	domain.Large = true // a proof holds whatever the size of the state
	d, err := wire.UnmarshalDigest(signed.Digest)
	if err != nil {
		return Digest{}, err
	}
	return d, wire.VerifyDigest(domain, &d, signed)
}

// Contradict reports whether the signed digests a and b prove that their owner signed two histories. An honest owner signs only one
// digest for each generation and version.
func Contradict(a, b *Digest) bool {
	return a.Owner == b.Owner && a.Generation == b.Generation && a.Version == b.Version && *a != *b
}

// contradiction returns the proof of equivocation if u contradicts the held copy, and otherwise nil.
func contradiction(held *copyOf, u *Update) *Equivocation {
	if held == nil || !Contradict(&held.digest, &u.Digest) {
		return nil
	}
	e := NewEquivocation(held.signed, u.Signed, held.digest.Root, u.Digest.Root)
	return &e
}

// Evidence stores the first proof of equivocation found for each owner of a topic; further proofs add no information. It holds at most
// maxEvidence proofs and evicts the oldest first. The zero Evidence is empty and ready to use. It is not safe for concurrent use.
type Evidence struct {
	proofs map[ID]Equivocation
	order  []ID // the owners in proofs, in order of arrival
}

// Add stores e as the proof against owner. isNew is false if there already was one. evicted is the owner whose proof was dropped to make
// space, or the zero ID. The caller must have verified the signatures.
func (v *Evidence) Add(owner ID, e Equivocation) (isNew bool, evicted ID) {
	if v.Has(owner) {
		return false, ID{}
	}
	if len(v.order) >= maxEvidence {
		evicted = v.order[0]
		v.Remove(evicted)
	}
	if v.proofs == nil {
		v.proofs = map[ID]Equivocation{}
	}
	v.proofs[owner] = e
	v.order = append(v.order, owner)
	return true, evicted
}

// Has reports whether there is a proof against owner.
func (v *Evidence) Has(owner ID) bool {
	_, found := v.proofs[owner]
	return found
}

// Get returns the proof against owner; ok is false if there is none.
func (v *Evidence) Get(owner ID) (e Equivocation, ok bool) {
	e, ok = v.proofs[owner]
	return e, ok
}

// Remove deletes the proof against owner and reports whether there was one.
func (v *Evidence) Remove(owner ID) bool {
	if !v.Has(owner) {
		return false
	}
	delete(v.proofs, owner)
	v.order = slices.DeleteFunc(v.order, func(id ID) bool { return id == owner })
	return true
}

// Owners returns the owners against which there is a proof, oldest first, in a new slice.
func (v *Evidence) Owners() []ID { return slices.Clone(v.order) }
