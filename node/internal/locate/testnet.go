package locate

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// testnetAddr returns the API address of the node nX or NAME/nX. Unlike testnet.Locate, it does not read the plan.
func testnetAddr(ref string) (string, error) {
	if !filepath.IsLocal(ref) {
		return "", newError(codeBadUsage, nil, fmt.Sprintf("%q is not the name of a testnet node", ref),
			"write nX or NAME/nX")
	}
	if !strings.Contains(ref, "/") {
		ref = "default/" + ref
	}
	root := os.Getenv("P2PNODE_TESTNET_DIR")
	if root == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", newError(codeBadUsage, err, "no home directory to find a testnet in", "set P2PNODE_TESTNET_DIR")
		}
		root = filepath.Join(home, ".p2pnode-testnet")
	}
	p, err := HomePaths(filepath.Join(root, ref))
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(p.Data); err != nil {
		return "", newError(codeUnknownTestnet, err, fmt.Sprintf("there is no testnet node %q: %v", ref, err),
			"'p2pnode testnet status' lists the nodes")
	}
	return "unix:" + p.Socket, nil
}
