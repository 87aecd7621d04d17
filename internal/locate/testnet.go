package locate

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// DefaultTestnet is the testnet that is used if none is named.
const DefaultTestnet = "default"

// TestnetDir returns the absolute directory of a testnet below root, or below the default root if that is "".
func TestnetDir(root, name string) (string, error) {
	const allowed = "abcdefghijklmnopqrstuvwxyz0123456789-"
	if name == "" || len(name) > 24 || strings.Trim(name, allowed) != "" {
		return "", newError(codeBadUsage, nil, fmt.Sprintf("%q is not a valid testnet name", name),
			"use 1 to 24 characters of a-z, 0-9 and -")
	}
	root = cmp.Or(root, os.Getenv("P2PNODE_TESTNET_DIR"))
	if root == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", newError(codeBadUsage, err, "no home directory to keep a testnet in", "set P2PNODE_TESTNET_DIR")
		}
		root = filepath.Join(home, ".p2pnode-testnet")
	}
	return filepath.Abs(filepath.Join(root, name))
}

// SplitNode splits a reference of the form NAME/nX. For nX alone, testnet is "".
func SplitNode(ref string) (testnet, node string, err error) {
	testnet, node, found := strings.Cut(ref, "/")
	if !found {
		return "", ref, nil
	}
	if testnet == "" {
		return "", "", newError(codeBadUsage, nil, fmt.Sprintf("%q is not the name of a testnet node", ref),
			"write nX or NAME/nX")
	}
	return testnet, node, nil
}

// TestnetHome returns the home of the node nX or NAME/nX. Unlike testnet.Locate, it does not read the testnet's plan.
func TestnetHome(ref string) (string, error) {
	testnet, node, err := SplitNode(ref)
	if err != nil {
		return "", err
	}
	dir, err := TestnetDir("", cmp.Or(testnet, DefaultTestnet))
	if err != nil {
		return "", err
	}
	home := filepath.Join(dir, node)
	if _, err := os.Stat(home); err != nil {
		return "", newError(codeUnknownTestnet, err, fmt.Sprintf("there is no testnet node %q: %v", ref, err),
			"'p2pnode testnet status' lists the nodes")
	}
	return home, nil
}
