// Package locate finds the files and the API address of a local node. Packages node and node/client share it, so it
// imports only the standard library.
package locate

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
)

// Addr returns the API address of the node that the first of --api, --node and --home selects. Each overrides the
// environment. A test in cmd/p2pnode checks that the command selects the same node.
func Addr(api, node, home string) (string, error) {
	switch envAPI := os.Getenv("P2PNODE_API"); {
	case api != "":
		return api, nil
	case node != "":
		return testnetAddr(node)
	case home == "" && envAPI != "":
		return envAPI, nil
	}
	p, err := pathsOf(cmp.Or(home, os.Getenv("P2PNODE_HOME")))
	if err != nil {
		return "", err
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

func pathsOf(home string) (Paths, error) {
	if home == "" {
		return UserPaths()
	}
	return HomePaths(home)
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
