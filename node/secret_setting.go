// This file reads and checks the secrets in a configuration. No error quotes one.

package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxSecretFile limits the file of the setting network.secret = "@FILE", in bytes.
const maxSecretFile = 64 << 10

// readSecretFile replaces @FILE with the secret in that file, which may be a pipe or may change. Validate reports a failure.
func (c *NetworkConfig) readSecretFile() {
	if !strings.HasPrefix(c.Secret, "@") {
		return
	}
	if secret, err := c.secret(); err == nil {
		c.Secret = secret.Encode()
	}
}

// secret returns the secret that Secret gives.
func (c *NetworkConfig) secret() (gate.Secret, error) {
	file, isFile := strings.CutPrefix(c.Secret, "@")
	if !isFile {
		if _, missing := os.Stat(c.Secret); missing == nil {
			return gate.Secret{}, errors.New("is the path of a file; to read the passphrase from it, give it as @FILE")
		}
		return gate.ParseSecret(c.Secret)
	}
	text, err := input.ReadFile(file, maxSecretFile)
	if err == nil && strings.TrimSpace(string(text)) == "" {
		return gate.Secret{}, errors.New("the file after @ is empty")
	}
	if err == nil {
		return gate.ReadSecret(string(text))
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok { // the name may be a passphrase that begins with @
		err = failed.Err
	}
	return gate.Secret{}, fmt.Errorf("cannot read the file after @: %w; a passphrase that begins with @ must be in a file", err)
}

// seeds returns Bootstrap. A link of release 0.9 has put its addresses there, and they get its secret.
func (c *NetworkConfig) seeds() []string {
	link := c.link()
	if link == nil || len(link.Secrets) == 0 {
		return c.Bootstrap
	}
	ofLink := linkSeeds(link)
	return convert(c.Bootstrap, func(addr string) string {
		if slices.Contains(ofLink, addr) {
			return addr + "/" + link.Secrets[0].Encode()
		}
		return addr
	})
}

// givesSecret reports whether the settings have the secret of a network to join.
func (c *NetworkConfig) givesSecret() bool {
	return c.Secret != "" || slices.ContainsFunc(c.Bootstrap, func(addr string) bool { return strings.Contains(addr, bootstrap.SecretPrefix) })
}

// secrets checks network.secret, and the secrets at the ends of addresses.
func (v *validator) secrets(c *NetworkConfig) {
	if c.Secret != "" {
		if _, err := c.secret(); err != nil {
			v.faults = append(v.faults, Fault{Field: "network.secret", Value: "…", Want: err.Error(), Err: err})
		}
	}
	for _, list := range []struct {
		field string
		addrs []string
	}{{"network.bootstrap", c.Bootstrap}, {"network.static_relays", c.StaticRelays}} {
		for _, addr := range bootstrap.SplitList(list.addrs) {
			plain, secret := bootstrap.CutSecret(addr)
			if _, err := gate.ParseSecret(secret); secret != "" && err != nil {
				v.faults = append(v.faults, Fault{Field: list.field, Value: fmt.Sprintf("%.200q", plain+"/…"), Want: err.Error(), Err: err})
			}
		}
	}
}

// admit is bootstrap.Admit for the node's host. An address with another secret is no error if it names a known member, which may have
// printed it before the two met.
func (n *Node) admit(addrs []string) ([]peer.AddrInfo, error) {
	seeds, err := bootstrap.Admit(n.host, addrs)
	if _, isOfSecret := errors.AsType[*bootstrap.SecretError](err); !isOfSecret {
		return seeds, err
	}
	if !errors.Is(err, gate.ErrOtherNetwork) {
		return nil, NewError(CodeBadConfig, err, err.Error(), "")
	}
	known := n.cachedIDs()
	isKnown := func(seed peer.AddrInfo) bool { return n.admission.Knows(seed.ID) || slices.Contains(known, seed.ID) }
	if slices.ContainsFunc(seeds, isKnown) {
		return seeds, nil
	}
	return nil, NewError(CodeBadConfig, err, err.Error(), "correct the address; "+gate.MoveHint)
}
