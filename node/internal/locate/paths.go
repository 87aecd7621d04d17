// This file holds the default locations of the configuration, the data directory and the API socket.

package locate

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// Names of files in the data directory.
const (
	configFile = "config.toml"
	socketFile = "api.sock"
	LockFile   = "LOCK"
)

// MaxSocketPath is the length in bytes of the longest path of a Unix socket: 107 on Linux and Windows, and 103 on macOS.
const MaxSocketPath = len(syscall.RawSockaddrUnix{}.Path) - 1

// Paths holds the absolute paths of a node's files.
type Paths struct {
	Config string // config.toml; need not exist
	Data   string // the data directory; need not exist
	Socket string // the API socket, if api.listen is "unix:"
}

// HomePaths returns paths that are all in the directory home, as for --home and P2PNODE_HOME.
func HomePaths(home string) (Paths, error) {
	dir, err := filepath.Abs(home)
	if err != nil {
		return Paths{}, fmt.Errorf("home directory %q: %w", home, err)
	}
	return Paths{Config: filepath.Join(dir, configFile), Data: dir, Socket: dataSocket(dir, MaxSocketPath)}, nil
}

// UserPaths returns the default paths according to the XDG base directory specification.
func UserPaths() (Paths, error) {
	config, err := xdgDir("XDG_CONFIG_HOME", ".config")
	if err != nil {
		return Paths{}, err
	}
	data, err := xdgDir("XDG_DATA_HOME", filepath.Join(".local", "share"))
	if err != nil {
		return Paths{}, err
	}
	p := Paths{
		Config: filepath.Join(config, "p2pnode", configFile),
		Data:   filepath.Join(data, "p2pnode"),
	}
	p.Socket = dataSocket(p.Data, MaxSocketPath)
	if s, ok := runtimeSocket(socketFile, MaxSocketPath); ok {
		p.Socket = s
	}
	return p, nil
}

// xdgDir returns the directory in the environment variable, or the default below the home directory. The specification
// requires ignoring a relative path.
func xdgDir(variable, below string) (string, error) {
	if dir := os.Getenv(variable); filepath.IsAbs(dir) {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	if err != nil {
		return "", newError(codeBadConfig, err, "no home directory is known: neither HOME nor "+variable+" is set",
			"give a directory with --home")
	}
	return filepath.Join(home, below), nil
}

// dataSocket returns the socket path for a data directory. If a socket in the directory would be longer than limit,
// the name is derived from a hash of the directory, so that clients can still find it.
func dataSocket(dir string, limit int) string {
	if socket := filepath.Join(dir, socketFile); len(socket) <= limit {
		return socket
	}
	sum := sha256.Sum256([]byte(dir))
	name := hex.EncodeToString(sum[:8]) + ".sock"
	if socket, ok := runtimeSocket(name, limit); ok {
		return socket
	}
	if socket := filepath.Join(sharedSocketDir(os.TempDir()), name); len(socket) <= limit {
		return socket
	}
	return filepath.Join(sharedSocketDir(shortTempDir), name)
}

// shortTempDir is used for sockets if TMPDIR is too long.
const shortTempDir = "/tmp"

// sharedSocketDir returns the per-user fallback directory for sockets in a temporary directory. Any user could create it first.
func sharedSocketDir(temp string) string {
	return filepath.Join(temp, fmt.Sprintf("p2pnode-%d", os.Getuid()))
}

// CheckSocket verifies that no other user can replace p.Socket. Only sharedSocketDir needs the check.
func (p Paths) CheckSocket() error {
	const hint = "choose a shorter --home, or --api unix:PATH"
	dir := filepath.Dir(p.Socket)
	if dir != sharedSocketDir(os.TempDir()) && dir != sharedSocketDir(shortTempDir) {
		return nil
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return newError(codeStoreUnreadable, err, fmt.Sprintf("cannot create the directory for the API socket: %v", err), hint)
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return newError(codeStoreUnreadable, err, fmt.Sprintf("cannot use the directory for the API socket: %v", err), hint)
	}
	if !info.IsDir() || !private(info) {
		return newError(codeStoreUnreadable, nil, dir+" is not private to this user, so it is not safe for the API socket", hint)
	}
	return nil
}

// private reports whether this user owns a file and no other user may access it, as far as its mode shows.
func private(info fs.FileInfo) bool {
	uid, _, hasMode := FileOwner(info)
	return !hasMode || (uid == os.Getuid() && info.Mode().Perm()&0o077 == 0)
}

// runtimeSocket returns a socket path in XDG_RUNTIME_DIR, and reports whether that is set and the path is short enough.
func runtimeSocket(name string, limit int) (string, bool) {
	run := os.Getenv("XDG_RUNTIME_DIR")
	socket := filepath.Join(run, "p2pnode", name)
	return socket, filepath.IsAbs(run) && len(socket) <= limit
}
