package api

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
)

// probeTimeout bounds the dial that checks whether a socket is still in use. A stale socket refuses it immediately.
const probeTimeout = time.Second

// listenOn listens on e. addr is the address as the user wrote it, for error messages.
func listenOn(e endpoint, addr string) (net.Listener, error) {
	if e.Network == "unix" {
		return openSocket(addr, e.Address, restrictSocket)
	}
	l, err := net.Listen("tcp", e.Address)
	if err != nil {
		return nil, &ListenError{
			Addr: addr, Detail: cause(err), InUse: errno.Is(err, syscall.EADDRINUSE), Err: err,
			Hint: "stop the process that listens there, or choose another port",
		}
	}
	return l, nil
}

// openSocket listens on a Unix socket that only this user can access. It replaces a stale socket left by a dead
// process. The data directory's lock prevents two nodes from doing that concurrently.
func openSocket(addr, path string, restrict func(fd uintptr) error) (net.Listener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, &ListenError{Addr: addr, Detail: cause(err), Err: err, Hint: "choose another --home or --api"}
	}
	if err := removeStale(addr, path); err != nil {
		return nil, err
	}
	// Linux lets the mode be set before the socket has a name, so that other users can never connect. Systems such as macOS refuse
	// that: there, the directory's mode and the umask protect the socket until the Chmod below.
	lc := net.ListenConfig{Control: func(_, _ string, conn syscall.RawConn) error {
		return conn.Control(func(fd uintptr) { _ = restrict(fd) })
	}}
	l, err := lc.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, &ListenError{
			Addr: addr, Detail: cause(err), InUse: errno.Is(err, syscall.EADDRINUSE), Err: err,
			Hint: "choose another --home or --api",
		}
	}
	l.(*net.UnixListener).SetUnlinkOnClose(false)
	own := &ownSocket{Listener: l, path: path}
	if own.made, err = os.Lstat(path); err == nil {
		err = os.Chmod(path, 0o600)
	}
	if err != nil {
		own.Close()
		return nil, &ListenError{Addr: addr, Detail: cause(err), Err: err, Hint: "choose another --home or --api"}
	}
	return own, nil
}

// removeStale removes the socket at path if no process listens on it.
func removeStale(addr, path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return &ListenError{Addr: addr, Detail: cause(err), Err: err, Hint: "choose another --home or --api"}
	case info.Mode().Type() != fs.ModeSocket:
		return &ListenError{
			Addr: addr, Detail: "the path exists and is not a socket", Err: fs.ErrExist,
			Hint: "move the file, or choose another --api",
		}
	}
	conn, err := net.DialTimeout("unix", path, probeTimeout)
	if err == nil {
		conn.Close()
		return &ListenError{
			Addr: addr, Detail: "another process is listening on it", InUse: true, Err: syscall.EADDRINUSE,
			Hint: "stop that node, or give this one another --home or --api",
		}
	}
	if !errno.Is(err, syscall.ECONNREFUSED) {
		return &ListenError{Addr: addr, Detail: cause(err), Err: err, Hint: "choose another --home or --api"}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &ListenError{Addr: addr, Detail: cause(err), Err: err, Hint: "remove the stale socket manually"}
	}
	return nil
}

// cause returns the text of the innermost error. That omits the operation and the path, which the caller's message
// already has.
func cause(err error) string {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err.Error()
		}
		err = inner
	}
}

// ownSocket is a listener that removes its socket file on Close, unless another process has replaced the file.
type ownSocket struct {
	net.Listener
	path string
	made fs.FileInfo
}

// Close stops listening.
func (l *ownSocket) Close() error {
	err := l.Listener.Close()
	if now, statErr := os.Lstat(l.path); statErr == nil && l.made != nil && os.SameFile(now, l.made) {
		return errors.Join(err, os.Remove(l.path))
	}
	return err
}
