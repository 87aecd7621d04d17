package discovery

import (
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"
)

// sampler selects one of all the peers that it observes: the one with the smallest keyed hash, so that being advertised
// often gives no advantage. Source: Brahms (see view), after Broder et al., "Min-wise independent permutations", 2000.
//
// It compares the hash of the network group first and that of the peer second, so all groups are equally likely, and so
// are all peers within a group. Any number of identities in one IP prefix thus count as one. If nodes are spread
// unevenly, those in small groups are selected more often; the connection manager bounds the cost to them.
type sampler struct {
	key         [16]byte // secret: an attacker that knew it could generate a winning identity
	held        bool
	seat        seat
	group, peer uint64 // hashes of the selected peer's group and ID
}

// reset clears the selection and draws a new key.
func (s *sampler) reset(rng *rand.Rand) {
	*s = sampler{}
	binary.BigEndian.PutUint64(s.key[:8], rng.Uint64())
	binary.BigEndian.PutUint64(s.key[8:], rng.Uint64())
}

func (s *sampler) observe(o seat) {
	group := s.hash('g', o.group)
	if s.held && group > s.group {
		return
	}
	if peer := s.hash('p', string(o.id)); !s.held || group < s.group || peer < s.peer {
		s.held, s.seat, s.group, s.peer = true, o, group, peer
	}
}

func (s *sampler) hash(kind byte, text string) uint64 {
	b := make([]byte, 0, 128)
	b = append(append(append(b, s.key[:]...), kind), text...)
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:8])
}
