package testnet

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A package that can reach a generic type through the fields of an imported type compiles all methods of that type again. For a
// B-tree or an LRU cache, that takes seconds in each such package.
func TestImportersCompileNoGenericContainerAgain(t *testing.T) {
	t.Parallel()
	const module = "github.com/p2pnode/p2pnode/"
	root, err := filepath.Abs("..")
	require.NoError(t, err)
	for pkg, types := range map[string][]string{
		"gossipstate":         {"State"},
		"gossipstate/replica": {"Replica", "Follower", "Inspector"},
		"node":                {"Node"},
		"node/api":            {"Server", "Client"},
		"node/query":          {"Service"},
	} {
		source := fmt.Sprintf("package probe\n\nimport p %q\n\n", module+pkg)
		for _, name := range types {
			source += fmt.Sprintf("func Use%s(v *p.%[1]s) any { return v }\n", name)
		}
		dir := t.TempDir()
		overlay, err := json.Marshal(map[string]any{
			"Replace": map[string]string{filepath.Join(root, "docs/probe/probe.go"): filepath.Join(dir, "probe.go")},
		})
		require.NoError(t, err)
		require.NoError(t, writeFile(filepath.Join(dir, "probe.go"), []byte(source)))
		require.NoError(t, writeFile(filepath.Join(dir, "overlay.json"), overlay))
		path, err := runIn(root, "go", "list", "-overlay", filepath.Join(dir, "overlay.json"), "-export", "-f", "{{.Export}}", module+"docs/probe")
		require.NoError(t, err)
		object, err := os.ReadFile(strings.TrimSpace(path))
		require.NoError(t, err)
		method := regexp.MustCompile(`(btree|golang-lru/v2[a-z/]*)\.\(\*\w+\[[^\]]*`).Find(object)
		assert.Empty(t, string(method), "a package that imports %s compiles this again", pkg)
	}
}
