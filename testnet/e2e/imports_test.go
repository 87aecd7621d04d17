package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A package that can reach a generic type through the fields of an imported type compiles all methods of that type again. For a
// B-tree or an LRU cache, that takes seconds in each such package.
func TestImportersCompileNoGenericContainerAgain(t *testing.T) {
	t.Parallel()
	const module = "github.com/p2pnode/p2pnode/"
	unavoidable := containersCompiledFor(t, map[string]string{"github.com/libp2p/go-libp2p-pubsub": "PubSub"})
	require.NotEmpty(t, unavoidable, "pubsub has an LRU cache, which shows that this test finds containers")
	compiled := containersCompiledFor(t, map[string]string{
		module + "gossipstate":         "State",
		module + "gossipstate/replica": "Replica Follower Inspector",
		module + "node":                "Node",
		module + "node/api":            "Server Client",
	})
	require.Empty(t, missing(compiled, unavoidable))
}

// containersCompiledFor compiles a package that uses the given types of each package, and returns the generic containers whose
// methods its object file has.
func containersCompiledFor(t *testing.T, types map[string]string) []string {
	var imports, uses string
	for i, pkg := range slices.Sorted(maps.Keys(types)) {
		imports += fmt.Sprintf("import p%d %q\n", i, pkg)
		for name := range strings.FieldsSeq(types[pkg]) {
			uses += fmt.Sprintf("func Use%s(v *p%d.%[1]s) any { return v }\n", name, i)
		}
	}
	source := filepath.Join(t.TempDir(), "probe.go")
	require.NoError(t, writeFile(source, []byte("package probe\n"+imports+uses)))
	path, err := runIn(checkoutRoot, "go", "list", "-export", "-f", "{{.Export}}", source)
	require.NoError(t, err)
	object, err := os.ReadFile(strings.TrimSpace(path))
	require.NoError(t, err)
	return regexp.MustCompile(`(btree|golang-lru/v2[a-z/]*)\.\(\*\w+\[go\.shape[^\]]*`).FindAllString(string(object), -1)
}

func TestLowerLayersImportNoHigherOnes(t *testing.T) {
	t.Parallel()
	for packages, higher := range map[string]string{
		"./bootstrap/... ./discovery/...": "gossipstate",
		"./gossipstate/subscriber":        "node",
		"./node ./node/api":               "testnet",
	} {
		imported, err := runIn(checkoutRoot, "go", append([]string{"list", "-deps"}, strings.Fields(packages)...)...)
		require.NoError(t, err)
		require.NotContains(t, imported, modulePrefix+higher, packages)
	}
}
