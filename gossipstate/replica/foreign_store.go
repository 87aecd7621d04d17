// This file holds the one rule that decides whether a store belongs to a network.
//
// A name does not identify a network, since most are called main. The peers in it do.

package replica

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	holderfeed "github.com/p2pnode/p2pnode/gossipstate/internal/holder/feed"
	"github.com/p2pnode/p2pnode/gossipstate/internal/public"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// ErrForeignStore means that a store holds the state of another network.
var ErrForeignStore = errors.New("the state of another network")

// CheckStore returns an error that wraps ErrForeignStore if the peer self must not use st in the given network, because that would
// mix the keys and members of two networks. It changes nothing. Other errors are those of reading st.
//
// An empty store belongs to any network. Any other must be signed for the network's name. If authorities or members are given, as
// by an invite or a link, the store must also know one of them other than self. In a network with authorities, it must know an
// authority; only the store of a reader, which passes nothing on, may know just a member.
func CheckStore(st *store.Store, self peer.ID, network string, authorities, members []peer.ID) error {
	c, err := readContents(st, network)
	if err != nil {
		return err
	}
	if c.signedForOther && !c.signedForName {
		return fmt.Errorf("%s holds %w: its name is not %q", st.Path(), ErrForeignStore, network)
	}
	named, role := slices.Concat(authorities, members), "members"
	if len(authorities) > 0 && c.hasMembers {
		named, role = slices.Clone(authorities), "authorities"
	}
	named = slices.DeleteFunc(named, func(p peer.ID) bool { return p == self || p == "" })
	if len(c.peers) == 0 || len(named) == 0 {
		return nil
	}
	if !slices.ContainsFunc(named, func(p peer.ID) bool { return c.peers[p] }) {
		return fmt.Errorf("%s holds %w: it knows none of the %s of the network to join", st.Path(), ErrForeignStore, role)
	}
	return nil
}

// storeContents is what a store shows about its network.
type storeContents struct {
	peers      map[peer.ID]bool // members, and the nodes that a follower has known; none in an empty store
	hasMembers bool             // it has copies on members, which a reader does not get

	signedForName, signedForOther bool // a digest has been verified with the network's name, or has failed that
}

func readContents(st *store.Store, network string) (*storeContents, error) {
	c := &storeContents{peers: map[peer.ID]bool{}}
	// A record that cannot be read says nothing about the network. The replica reports it, or fetches it again.
	record, _ := st.Local(holderfeed.ListsRecord)
	var authorities []wire.ID
	for _, list := range holderfeed.StoredLists(record) {
		c.noteSignature(public.Domain(network), list.Signed)
		authorities = append(authorities, list.Digest.Owner)
	}
	lists := holderfeed.NewLists(network)
	lists.Decode(record, time.Now())
	for _, rule := range lists.Access(authorities).Rules() {
		if rule.Kind == gossipstate.RuleTakesPart {
			c.peers[PeerOf(rule.Owner)] = true
		}
	}
	isReader := len(authorities) > 0
	known, _ := st.Local(knownRecord)
	for _, node := range decodeKnown(known) {
		c.peers[node.ID] = true
	}
	err := st.Load(wire.Members, func(stored store.Copy) error {
		c.peers[PeerOf(stored.Owner)] = true
		c.hasMembers = !isReader // a node that reads has its own copy there
		c.noteSignature(wire.Domain{Network: network, Topic: wire.Members, Large: true}, stored.Signed)
		return nil
	})
	return c, err
}

// noteSignature checks a stored digest. Its record has passed a checksum, so a wrong signature is not damage.
func (c *storeContents) noteSignature(domain wire.Domain, signed wire.SignedDigest) {
	if c.signedForName || len(signed.Digest) == 0 {
		return
	}
	digest, err := wire.UnmarshalDigest(signed.Digest)
	if err != nil {
		return
	}
	err = wire.VerifyDigest(domain, &digest, signed)
	c.signedForName = err == nil
	c.signedForOther = c.signedForOther || errors.Is(err, wire.ErrBadSignature)
}
