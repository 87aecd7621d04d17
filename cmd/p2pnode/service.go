package main

// This file holds what the program knows about the system service that the deb and rpm packages install.

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node"
)

// The files of the service, relative to the directory that the package is unpacked in. See packaging/p2pnode.service.
const (
	serviceProgram = "usr/bin/p2pnode"
	serviceConfig  = "etc/p2pnode/config.toml"
	serviceData    = "var/lib/p2pnode"
)

// notifyTimeout bounds the wait for a service manager whose queue is full (guess).
const notifyTimeout = 5 * time.Second

// servicePaths returns the paths of the service, and reports whether this program was installed together with one. A program built from
// source therefore never addresses the service by accident.
func servicePaths() (node.Paths, bool) {
	program, err := os.Executable()
	root, packaged := strings.CutSuffix(program, "/"+serviceProgram)
	if err != nil || !packaged {
		return node.Paths{}, false
	}
	p, err := node.HomePaths(root + "/" + serviceData)
	p.Config = root + "/" + serviceConfig
	return p, err == nil && exists(p.Config)
}

// defaultPaths returns the paths to use if no flag or variable selects a node. They are the service's if the user has no node and may
// read the service's data, as root may.
func (a *app) defaultPaths() (node.Paths, error) {
	user, err := node.UserPaths()
	service, installed := servicePaths()
	if !installed || a.ownsFiles || err == nil && (exists(user.Config) || exists(filepath.Join(user.Data, "state.db"))) {
		return user, err
	}
	dir, denied := os.Open(service.Data)
	if denied != nil {
		return user, err
	}
	return service, dir.Close()
}

// warnIfNotService warns root if a command that selects no node uses root's own files although the service is installed.
func (a *app) warnIfNotService() {
	service, installed := servicePaths()
	if !installed || os.Geteuid() != 0 || firstOf(a.node, a.home, os.Getenv(envHome)) != "" {
		return
	}
	if own, err := a.defaultPaths(); err == nil && own.Data != service.Data {
		a.warn("this is root's own node in "+own.Data+", not the system service",
			"address the service with --home "+shellWord(service.Data)+", or move "+own.Data+" and "+own.Config+" away")
	}
}

// serviceHint returns advice for a command that found no node in the data directory, or "" if no service is installed or another node
// was selected.
func (a *app) serviceHint(data string) string {
	service, installed := servicePaths()
	switch {
	case installed && data == service.Data:
		return "start the service with 'sudo systemctl start p2pnode'; 'journalctl -u p2pnode' shows its log"
	case installed && firstOf(a.namedAPI(), a.node, a.home, os.Getenv(envHome)) == "":
		return "start your own node with 'p2pnode run', or address the system service with 'sudo p2pnode --home " + shellWord(service.Data) + " …'"
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// notifyService tells the service manager when the node is ready and when it begins to stop, by the protocol of sd_notify(3). It returns
// when ctx ends, or at once if socket, the value of NOTIFY_SOCKET, is empty.
func notifyService(ctx context.Context, socket string, ready <-chan struct{}, log *slog.Logger) {
	if socket == "" {
		return
	}
	send := func(state string) {
		conn, err := net.Dial("unixgram", socket) // a leading @ means an abstract socket, as it does for systemd
		if err == nil {
			defer conn.Close()
			_ = conn.SetWriteDeadline(time.Now().Add(notifyTimeout))
			_, err = conn.Write([]byte(state))
		}
		if err != nil {
			log.Warn("cannot notify the service manager through NOTIFY_SOCKET", "state", state, "error", err)
		}
	}
	select {
	case <-ready:
		send("READY=1")
		<-ctx.Done()
	case <-ctx.Done():
	}
	send("STOPPING=1")
}
