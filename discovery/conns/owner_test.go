package conns

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// mayTouchConnections lists the product code outside this package that may dial or close.
var mayTouchConnections = map[string]string{
	"node/internal/netcheck/netcheck.go":             "a diagnostic, on a host of its own",
	"gossipstate/replica/duplicate_identity.go":      "a test dial, which bypasses the swarm",
	"gossipstate/replica/internal/probe/probe.go":    "a test dial, which bypasses the swarm",
	"gossipstate/replica/internal/probe/distance.go": "a test dial, which bypasses the swarm",
	"node/internal/nat/holepunch.go":                 "hole punching",
	"node/internal/nat/redial.go":                    "a host that passes on the dials of its callers",
	"gossipstate/gate/host.go":                       "a host that passes on the dials of its callers",
	"cmd/p2pnode/peers.go":                           "a request to the API",
}

// touchesConnections reports whether call has the name and shape of a libp2p method that dials, protects or closes.
func touchesConnections(call *ast.CallExpr) bool {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	switch method.Sel.Name {
	case "Connect":
		return len(call.Args) >= 2
	case "CloseWithError": // a pipe has one too
		code, ok := call.Args[0].(*ast.SelectorExpr)
		return ok && strings.HasPrefix(code.Sel.Name, "Conn")
	}
	return slices.Contains([]string{"DialPeer", "Protect", "Unprotect", "ClosePeer"}, method.Sel.Name)
}

func isProductCode(name string) bool {
	dir := path.Dir(name)
	switch {
	case !strings.HasSuffix(name, ".go"), strings.HasSuffix(name, "_test.go"):
		return false
	case strings.HasPrefix(dir, "testnet/"), strings.HasSuffix(dir, "test"), strings.Contains(dir, "testdata"):
		return false
	}
	return true
}

func TestNoOtherPackageDialsProtectsOrCloses(t *testing.T) {
	module := os.DirFS("../..")
	found := map[string]bool{}
	require.NoError(t, fs.WalkDir(module, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name == "discovery/conns", entry.Name() == "node_modules":
			return fs.SkipDir
		case !isProductCode(name):
			return nil
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path.Join("../..", name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); ok && touchesConnections(call) {
				if found[name] = true; mayTouchConnections[name] == "" {
					t.Errorf("%s: use package conns", files.Position(call.Pos()))
				}
			}
		}
		return nil
	}))
	for name := range mayTouchConnections {
		require.True(t, found[name], "%s no longer needs its exception", name)
	}
}
