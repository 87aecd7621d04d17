// This file decides which nodes unite although they have no secret in common. Two nodes pool their secrets if both make the same
// offer: both are open, or both began with a bootstrap list that names the same peers.
//
// For example, four new machines share one list. A and B meet while C and D are off, and settle on one secret. C and D then meet
// alone, and settle on another. Each has stored the offer of that list, so the pairs unite when they meet. A machine that has
// settled in any other way makes no such offer, whichever list it gets later.
//
// An offer is a public value. It is sent as a proof, and accepted by adding it to the answer.

package gate

import (
	"crypto/sha256"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"google.golang.org/protobuf/encoding/protowire"
)

var (
	// offerOpen is the offer of a node that is open to its peer.
	offerOpen = Secret([]byte("p2pnode/is-open!"))
	// noSecret is proved by a node that has none, if its request is not empty.
	noSecret = Secret([]byte("p2pnode/has-none"))
)

// maxOffers leaves room for the secrets in a request.
const maxOffers = 8

// listOffer returns the offer of the nodes whose bootstrap lists name these peers, which must be sorted.
func listOffer(peers []peer.ID) Secret {
	message := []byte("p2pnode/list/1\x00")
	for _, p := range peers {
		message = protowire.AppendString(message, string(p))
	}
	sum := sha256.Sum256(message)
	return Secret(sum[:secretLen])
}

// Name records the peer IDs in a list of nodes that the user wants this one to join. A node without a secret takes that of such
// a peer, if the peer tells it.
func (g *Gate) Name(list ...peer.ID) {
	list = slices.Sorted(slices.Values(list))
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(list) > 0 && !slices.ContainsFunc(g.named, func(old []peer.ID) bool { return slices.Equal(old, list) }) {
		g.named = append(g.named, list)
		g.broadcast()
	}
}

// listsNaming returns the lists of Name that have p.
func (g *Gate) listsNaming(p peer.ID) [][]peer.ID {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.named), func(list []peer.ID) bool { return !slices.Contains(list, p) })
}

// offers returns those that this node makes to p.
func (g *Gate) offers(a *attachment, p peer.ID) (offers []Secret) {
	if !a.servesSecrets || g.Private() {
		return nil
	}
	if a.Open || g.record(p).Open {
		offers = append(offers, offerOpen)
	}
	for _, list := range g.listsNaming(p) {
		withSelf := slices.Compact(slices.Sorted(slices.Values(append(slices.Clone(list), a.Host.ID()))))
		if offer := listOffer(withSelf); g.secrets.mayOffer(offer) {
			offers = withMissing(offers, offer)
		}
	}
	return offers[:min(len(offers), maxOffers)]
}

// agreeOn returns those of the offers that the peer makes too.
func (g *Gate) agreeOn(offers []Secret, peerMakes func(Secret) bool) (agreed []Secret) {
	for _, offer := range offers {
		if !peerMakes(offer) {
			continue
		}
		if agreed = append(agreed, offer); offer != offerOpen {
			g.secrets.settleByList(offer)
		}
	}
	return agreed
}
