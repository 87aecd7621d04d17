// This file decides who can find and join a node.

package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Mode says who can join a network.
type Mode string

// The modes.
const (
	ModeUnlisted Mode = "unlisted" // any peer that has the address which a member prints, or a grant
	ModePrivate  Mode = "private"  // the members on the access list
	ModeOpen     Mode = "open"     // anyone, through a member that has Network.Open
)

// ModeOf returns the mode of a network with the given authorities, and running members through which anyone can join.
func ModeOf(authorities, open []peer.ID) Mode {
	switch {
	case len(authorities) > 0:
		return ModePrivate
	case len(open) > 0:
		return ModeOpen
	}
	return ModeUnlisted
}

// Mode returns who can join the node's network.
func (s *Status) Mode() Mode { return ModeOf(s.Info.Authorities, s.OpenMembers) }

const (
	// secretFile keeps the secret of a network without authorities. It is not in the store, so that it outlasts the loss of that.
	secretFile    = "network.secret"
	maxSecretFile = 64 << 10 // for the setting network.secret = "@FILE"
)

// limitExposure keeps the node from announcing itself to the peers that it was not meant to meet. The network must have been resolved.
func (n *Node) limitExposure() {
	c, initial := &n.cfg.Network, DefaultConfig(n.cfg.Profile).Network
	hasAuthority := len(c.Authorities) > 0
	findsStrangers := !hasAuthority && c.Name == initial.Name && initial.MDNS // most networks have the default name
	if n.admission.EnteredByLink() || findsStrangers {
		n.cfg.avoidMDNS()
	}
	if !hasAuthority && !c.Open && !slices.Contains(n.cfg.Explicit, "network.upnp") {
		c.UPnP = false
	}
}

// makeGate creates the gate.
func (n *Node) makeGate() (err error) {
	for _, s := range n.cfg.Network.Authorities {
		id, err := peer.Decode(s)
		if err != nil {
			return err // unreachable after Validate
		}
		n.info.Authorities = append(n.info.Authorities, id)
	}
	cfg := gate.Config{Authorities: n.info.Authorities, IgnoresDials: true}
	if n.release != nil { // the data directory exists, and is locked
		cfg.SecretFile = filepath.Join(n.cfg.DataDir, secretFile)
	}
	if n.gate, err = gate.New(cfg); err != nil {
		return NewError(CodeBadPeerID, err, "network.authorities: "+err.Error(), "list the peer ids of p2pnode nodes")
	}
	for _, relay := range bootstrap.SplitList(n.cfg.Network.StaticRelays) {
		if _, secret := bootstrap.CutSecret(relay); secret != "" { // the relay is a member
			_ = n.gate.AddSecret(secret) // validated at startup
		}
	}
	n.addLinkSecrets(&n.cfg.Network)
	return nil
}

func (n *Node) addLinkSecrets(c *NetworkConfig) {
	if link := c.link(); link != nil {
		for _, s := range link.Secrets {
			_ = n.gate.AddSecret(s.Encode()) // an encoded secret is valid
		}
	}
}

// secret returns the text that Secret gives.
func (c *NetworkConfig) secret() (string, error) {
	file, isFile := strings.CutPrefix(c.Secret, "@")
	if !isFile {
		return c.Secret, nil
	}
	text, err := input.ReadFile(file, maxSecretFile)
	if err == nil && strings.TrimSpace(string(text)) == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return string(text), err
}

// secrets checks network.secret, and the secrets at the ends of addresses.
func (v *validator) secrets(c *NetworkConfig) {
	check := func(field, value, text string) {
		if _, err := gate.ParseSecret(text); err != nil {
			v.faults = append(v.faults, Fault{Field: field, Value: value, Want: err.Error(), Err: err})
		}
	}
	if text, err := c.secret(); err != nil {
		v.require(false, "network.secret", "…", "cannot read the file: "+err.Error())
	} else if text != "" {
		check("network.secret", "…", text)
	}
	for _, list := range []struct {
		field string
		addrs []string
	}{{"network.bootstrap", c.Bootstrap}, {"network.static_relays", c.StaticRelays}} {
		for _, addr := range bootstrap.SplitList(list.addrs) {
			if plain, secret := bootstrap.CutSecret(addr); secret != "" {
				check(list.field, fmt.Sprintf("%.200q", plain+"/…"), secret)
			}
		}
	}
}

// Addrs returns the addresses through which other nodes can Join this one. Each is a multiaddr with /p2p/, and ends with the
// network's secret if this node requires that. Anyone who has such an address can read and write all keys, so do not log it.
func (n *Node) Addrs() []string {
	var all []string
	for _, addr := range n.ownAddrs() {
		all = append(all, n.WithSecret(addr.String()+"/p2p/"+n.info.ID.String()))
	}
	return all
}

// WithSecret returns an address of this node as Addrs would.
func (n *Node) WithSecret(addr string) string {
	parsed, _ := multiaddr.NewMultiaddr(addr) // an empty one needs the secret
	if !n.gate.NeedsSecret(parsed) {
		return addr
	}
	return addr + "/" + n.replica.Secret()
}

// refusalsReportedFor is how long a refused peer is a warning. Guess.
const refusalsReportedFor = 5 * time.Minute

// reportRefusedPeer warns of the latest peer that has tried to join without the secret.
func (n *Node) reportRefusedPeer(_ context.Context, r *feature.Report) error {
	refused := n.gate.RefusedLately()
	if n.gate.Private() || len(refused) == 0 || time.Since(refused[0].Last) > refusalsReportedFor {
		return nil
	}
	p := feature.Warn(codeNewcomerRefused,
		fmt.Sprintf("refused the peer %s at %s, which does not have the network's secret", refused[0].ID, refused[0].Addr),
		"if it is yours, give it an address from 'p2pnode id --addrs', or run: p2pnode access grant "+refused[0].ID.String())
	r.AddProblems(p)
	r.Add(p.Check("newcomers"))
	return nil
}
