package main

// This file holds what the program knows about the system service that the deb and rpm packages install.

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

// The files of the service, relative to the directory that the package is unpacked in. See packaging/p2pnode.service.
const (
	serviceProgram = "usr/bin/p2pnode"
	serviceConfig  = "etc/p2pnode/config.toml"
	serviceData    = "var/lib/p2pnode"
)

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
	if !installed || os.Geteuid() != 0 || firstOf(a.node, a.home, os.Getenv(config.EnvHome)) != "" {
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
	case installed && firstOf(a.namedAPI(), a.node, a.home, os.Getenv(config.EnvHome)) == "":
		return "start your own node with 'p2pnode run', or address the system service with 'sudo p2pnode --home " + shellWord(service.Data) + " …'"
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
