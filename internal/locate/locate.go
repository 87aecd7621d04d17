// Package locate finds the files, the API address and the token of a local node. The command and package node/client
// share it, so it imports only the standard library.
package locate

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
)

// The environment variables that select a node.
const (
	EnvHome      = "P2PNODE_HOME"
	EnvAPI       = "P2PNODE_API"
	EnvTokenFile = "P2PNODE_TOKEN_FILE"
)

// Selector holds the values of --api, --node and --home, in order of precedence. Each overrides the environment.
type Selector struct {
	API, Node, Home string

	TestnetHome func(ref string) (string, error) // resolves Node
	Default     func() (Paths, error)            // used if nothing selects a home
}

// Paths returns the paths of the selected node.
func (s Selector) Paths() (Paths, error) {
	if s.Node != "" {
		home, err := s.TestnetHome(s.Node)
		if err != nil {
			return Paths{}, err
		}
		return HomePaths(home)
	}
	if home := cmp.Or(s.Home, os.Getenv(EnvHome)); home != "" {
		return HomePaths(home)
	}
	return s.Default()
}

// NamedAPI returns the address that API or P2PNODE_API names, or "" if the node is selected by its home.
func (s Selector) NamedAPI() string {
	if s.API == "" && s.Node == "" && s.Home == "" {
		return os.Getenv(EnvAPI)
	}
	return s.API
}

// Addr returns the API address of the selected node.
func (s Selector) Addr() (string, error) {
	if named := s.NamedAPI(); named != "" {
		return named, nil
	}
	p, err := s.Paths()
	if err != nil {
		return "", err
	}
	if s.Node != "" {
		return "unix:" + p.Socket, nil
	}
	switch addr := recordedAddr(p.Data); addr {
	case "":
		return "unix:" + p.Socket, p.CheckSocket()
	case "off":
		return "", newError(codeNotRunning, nil,
			"the node in "+p.Data+` was started without an API (api.listen = "off")`, "")
	default:
		return addr, nil
	}
}

// recordedAddr returns the API address that a node has written to its lock file (node.LockInfo), or "".
func recordedAddr(dir string) string {
	var lock struct {
		API string `json:"api"`
	}
	text, err := os.ReadFile(filepath.Join(dir, LockFile))
	if err != nil || json.Unmarshal(text, &lock) != nil {
		return ""
	}
	return lock.API
}
