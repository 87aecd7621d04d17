// This file checks the files that a configuration names.

package node

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/program"
)

// CheckFiles validates c and then reads the files that New would read: the identity if it exists, the certificate for /wss and the
// programs of handlers, checks and jobs. It returns the first error, and changes nothing. It does not check the files of the API.
func (c *Config) CheckFiles() error {
	if err := c.Validate(); err != nil {
		return err
	}
	if _, err := c.network("", nil); err != nil {
		return public(err)
	}
	if !c.inMemory() {
		if _, err := LoadIdentity(c.IdentityPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if slices.ContainsFunc(c.Network.Listen, func(s string) bool { return addrs.IsSecureWebSocket(multiaddr.StringCast(s)) }) {
		if _, err := c.loadCertificate(); err != nil {
			return err
		}
	}
	if _, err := c.Work.submitters(); err != nil {
		return err
	}
	for i, h := range c.Handlers {
		if err := program.Find(h.Command[0], c.DataDir); err != nil {
			return NewError(CodeBadConfig, err, fmt.Sprintf("handler[%d].command: %v", i+1, err), commandHint)
		}
	}
	if err := c.findCheckCommands(); err != nil {
		return err
	}
	return c.Work.findPrograms(c.DataDir)
}
