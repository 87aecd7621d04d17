// This file holds the default locations of the configuration, the data directory and the API socket.

package node

import (
	"github.com/p2pnode/p2pnode/node/internal/locate"
)

const lockFile = locate.LockFile

// Paths holds the absolute paths of a node's files.
type Paths struct {
	Config string // config.toml; need not exist
	Data   string // the data directory; need not exist
	Socket string // the API socket, if api.listen is "unix:"
}

// HomePaths returns paths that are all in the directory home, as for --home and P2PNODE_HOME.
func HomePaths(home string) (Paths, error) {
	p, err := locate.HomePaths(home)
	return Paths(p), err
}

// UserPaths returns the default paths according to the XDG base directory specification: the configuration under
// XDG_CONFIG_HOME, the data under XDG_DATA_HOME, and the socket under XDG_RUNTIME_DIR or else in the data directory.
func UserPaths() (Paths, error) {
	p, err := locate.UserPaths()
	return Paths(p), locate.Convert(err, NewError)
}

// CheckSocket verifies that no other user can replace p.Socket. Both servers and clients should call it. It checks only a
// socket under the system's temporary directory, whose parent it creates if needed; other sockets are in the user's own
// directories.
func (p Paths) CheckSocket() error {
	return locate.Convert(locate.Paths(p).CheckSocket(), NewError)
}
