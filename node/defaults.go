// This file holds the defaults that depend on other settings or on the machine.

package node

import (
	"slices"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/container"
)

// openMemory is the default of State.MaxMemory, in MiB, for a node through which anyone can join, and so fill that budget.
const openMemory = 16

// Effective returns the configuration with which New runs a node. It replaces each HOST[:PORT] among the addresses to
// listen on and to announce with multiaddrs, applies Network.Link, and reads the file of Network.Secret. It also
// adjusts State.MaxMemory, as its documentation
// says, if it has the value of DefaultConfig and is not listed in Explicit.
func (c *Config) Effective() Config {
	e := c.withMultiaddrs()
	e.applyLink()
	e.Network.readSecretFile()
	if c.State.MaxMemory != DefaultConfig(c.Profile).State.MaxMemory || slices.Contains(c.Explicit, "state.max_memory") {
		return e
	}
	if e.Network.Open && !e.IsPrivate() {
		e.State.MaxMemory = openMemory
	}
	e.State.MaxMemory = container.Budget(e.State.MaxMemory)
	return e
}

// withMultiaddrs returns a copy of c in which the node's own addresses are multiaddrs, and pasted lists are split.
func (c *Config) withMultiaddrs() Config {
	e := *c
	for _, list := range []*[]string{&e.Network.Listen, &e.Network.Announce, &e.Network.AnnounceAdd} {
		*list = addrs.ExpandHosts(*list)
	}
	for _, list := range []*[]string{&e.Network.Bootstrap, &e.Network.StaticRelays, &e.Network.Rendezvous} {
		*list = bootstrap.SplitList(*list)
	}
	return e
}
