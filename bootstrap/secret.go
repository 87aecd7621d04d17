// This file handles the secret that ends an address which a node has printed.

package bootstrap

import (
	"errors"
	"fmt"
	"strings"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
)

// SecretPrefix begins the text of a network's secret. A printed address is a multiaddr, a slash and that text.
const SecretPrefix = "p2psec1_"

// CutSecret splits an address into what can be dialled and shown, and its secret, which is "" if it has none.
func CutSecret(addr string) (plain, secret string) {
	plain, rest, found := strings.Cut(addr, SecretPrefix)
	if !found {
		return addr, ""
	}
	return strings.TrimSuffix(plain, "/"), SecretPrefix + strings.TrimSpace(rest)
}

// GatedHost is a host that serves only the peers that it admits, such as the one that replica.Replica.Host returns.
type GatedHost interface {
	// Name admits a peer that the user has named by its ID.
	Name(peer.ID)
	// Introduce reports the peer that has answered at an address without ID.
	Introduce(peer.ID)
	// AddSecret makes the host prove and accept a secret.
	AddSecret(text string) error
}

// Admit is ParseSeeds for the addresses through which a user wants h to join. If h is a GatedHost, it gets their peer IDs and secrets.
func Admit(h host.Host, addrs []string) ([]peer.AddrInfo, error) {
	seeds, err := ParseSeeds(addrs)
	gated, isGated := h.(GatedHost)
	if err != nil || !isGated {
		return seeds, err
	}
	for _, addr := range SplitList(addrs) {
		if plain, secret := CutSecret(addr); secret != "" {
			if bad := gated.AddSecret(secret); bad != nil {
				err = errors.Join(err, &AddrError{Slug: slugBadMultiaddr, Addr: plain, Detail: fmt.Sprintf("bootstrap %s: %v", quote(plain), bad)})
			}
		}
	}
	if err != nil {
		return nil, err
	}
	for _, seed := range seeds {
		if seed.ID != "" {
			gated.Name(seed.ID)
		}
	}
	return seeds, nil
}
