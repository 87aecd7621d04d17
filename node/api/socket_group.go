package api

// This file opens the socket that a group of users shares.

import (
	"errors"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
)

const ofGroupSocket = "api.group_socket" // the node's setting that is Config.GroupSocket

// groupID returns the numeric ID of Group.
func (c *Config) groupID() (int, error) {
	if c.Group == "" {
		return os.Getegid(), nil
	}
	if id, err := strconv.ParseUint(c.Group, 10, 31); err == nil {
		return int(id), nil
	}
	group, err := user.LookupGroup(c.Group)
	if err != nil {
		return 0, &ListenError{Of: "api.group", Addr: c.Group, Detail: "no such group was found", Hint: "create the group, or give its numeric ID"}
	}
	return strconv.Atoi(group.Gid)
}

// openGroupSocket listens on GroupSocket, and then lets the group connect.
func (c *Config) openGroupSocket() (net.Listener, error) {
	gid, err := c.groupID()
	if err != nil {
		return nil, err
	}
	path := c.GroupSocket
	failed := func(err error, hint string) error {
		return &ListenError{Of: ofGroupSocket, Addr: path, Detail: cause(err), Err: err, Hint: hint}
	}
	const choosePath = "choose an unused path in an existing directory that the node can write to and the group can enter"
	if _, err := os.Stat(filepath.Dir(path)); err != nil { // openSocket would create a private one
		return nil, failed(err, choosePath)
	}
	l, err := openSocket(path, path, restrictSocket)
	if err != nil {
		return nil, failed(err, choosePath)
	}
	if err = os.Lchown(path, -1, gid); err == nil {
		err = os.Chmod(path, 0o660)
	}
	if err != nil {
		return nil, errors.Join(failed(err, "make the node's user a member of api.group"), l.Close())
	}
	return l, nil
}
