// This file holds what differs for a node without a data directory.

package node

import (
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/crypto"
)

// inMemory reports whether the node has no data directory.
func (c *Config) inMemory() bool { return c.DataDir == "" }

// hasKeyFile reports whether the node's identity is stored in a file.
func (c *Config) hasKeyFile() bool { return !c.inMemory() || filepath.IsAbs(c.Node.IdentityFile) }

// needsDataDir returns the error for a feature that a node in memory lacks.
func needsDataDir(code, feature string) error {
	return NewError(code, nil, feature+" need a data directory, but this node runs in memory", "set Config.DataDir")
}

// openInMemory returns the key of a node without a data directory. It rejects the settings that depend on stored files.
func (n *Node) openInMemory() (crypto.PrivKey, error) {
	switch {
	case len(n.cfg.Handlers) > 0:
		return nil, needsDataDir(CodeBadConfig, "handlers")
	case len(n.cfg.Consensus.Voters) > 0:
		return nil, needsDataDir(CodeBadConfig, "consensus.voters")
	case n.cfg.hasKeyFile():
		return n.identity()
	}
	n.info.NewKey = true
	key, _, err := crypto.GenerateEd25519Key(n.keySource)
	return key, err
}
