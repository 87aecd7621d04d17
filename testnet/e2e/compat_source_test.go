package e2e

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// These tests compare the source of the latest release with that of this checkout. That release has passed them for the earlier ones.

// Many JSON fields appear only in rare events, so that comparing output cannot find them all. For each struct of the release that
// has JSON tags, some struct of this checkout must have all of its fields. Structs may be renamed, moved and extended.
func TestCompatJSONStructs(t *testing.T) {
	t.Parallel()
	released, current := jsonStructs(t, testbin.Source(t, testbin.Latest)), jsonStructs(t, checkoutRoot)
	require.NotEmpty(t, released)
	for _, old := range released {
		if strings.Contains(filepath.ToSlash(old.position.Filename), "/internal/dashboard/") {
			continue // every release has documented that these routes belong to its page and may change
		}
		if !slices.ContainsFunc(current, func(s jsonStruct) bool { return len(missing(old.fields, s.fields)) == 0 }) {
			t.Errorf("no struct has all JSON fields of the one at %s in the release: %s", old.position, old.fields)
		}
	}
}

// Many metrics appear only after their first event, so their names are also compared in the source.
func TestCompatMetricNames(t *testing.T) {
	t.Parallel()
	metricName := regexp.MustCompile(`^"(p2pnode|gossipsub)_[a-z0-9_]+"$`)
	names := func(root string) (all []string) {
		inspectSource(t, root, func(n ast.Node, _ token.Position) {
			if literal, ok := n.(*ast.BasicLit); ok && metricName.MatchString(literal.Value) {
				all = append(all, literal.Value)
			}
		})
		return all
	}
	requireKept(t, names(testbin.Source(t, testbin.Latest)), names(checkoutRoot))
}

// jsonStruct is a struct type that has JSON tags.
type jsonStruct struct {
	position token.Position
	fields   []string // JSON names, including those of embedded structs
}

func jsonStructs(t *testing.T, root string) (all []jsonStruct) {
	t.Helper()
	named := map[string]*ast.StructType{} // by package directory and type name: "api.Value"
	positions := map[*ast.StructType]token.Position{}
	inspectSource(t, root, func(n ast.Node, at token.Position) {
		switch n := n.(type) {
		case *ast.StructType:
			positions[n] = at
		case *ast.TypeSpec:
			if s, ok := n.Type.(*ast.StructType); ok {
				named[packageAt(at)+"."+n.Name.Name] = s
			}
		}
	})
	var fields func(s *ast.StructType) []string
	fields = func(s *ast.StructType) (names []string) {
		for _, f := range s.Fields.List {
			if name := jsonName(f); name != "" {
				names = append(names, name)
			} else if embedded := named[typeName(f.Type, packageAt(positions[s]))]; f.Names == nil && embedded != nil {
				names = append(names, fields(embedded)...)
			}
		}
		return names
	}
	for s, at := range positions {
		if names := fields(s); len(names) > 0 {
			all = append(all, jsonStruct{at, names})
		}
	}
	return all
}

func packageAt(at token.Position) string { return filepath.Base(filepath.Dir(at.Filename)) }

// typeName returns the qualified name of a type that is used in package pkg, or "" if it has no name.
func typeName(e ast.Expr, pkg string) string {
	switch e := e.(type) {
	case *ast.Ident:
		return pkg + "." + e.Name
	case *ast.StarExpr:
		return typeName(e.X, pkg)
	case *ast.SelectorExpr:
		return typeName(e.Sel, e.X.(*ast.Ident).Name)
	}
	return ""
}

// jsonName returns the name in the field's JSON tag, or "" if there is none.
func jsonName(f *ast.Field) string {
	if f.Tag == nil {
		return ""
	}
	tag, _ := strconv.Unquote(f.Tag.Value) // the parser has checked it
	name, _, _ := strings.Cut(reflect.StructTag(tag).Get("json"), ",")
	return strings.TrimPrefix(name, "-")
}

// inspectSource visits the syntax of the product under root: no tests, test programs or generated protobuf code.
func inspectSource(t *testing.T, root string, visit func(ast.Node, token.Position)) {
	t.Helper()
	files := token.NewFileSet()
	require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "testdata", "compare", "hostile", "pb", "node_modules"}, d.Name()):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			at := files.Position(n.Pos())
			at.Filename = strings.TrimPrefix(at.Filename, root+string(filepath.Separator))
			visit(n, at)
		}
		return nil
	}))
}

// missing returns the sorted items of released that current lacks.
func missing(released, current []string) []string {
	gone := slices.DeleteFunc(slices.Clone(released), func(item string) bool { return slices.Contains(current, item) })
	slices.Sort(gone)
	return slices.Compact(gone)
}

// requireKept fails unless current has every item of released.
func requireKept(t testing.TB, released, current []string) {
	t.Helper()
	require.NotEmpty(t, released, "found nothing to compare in the release")
	if gone := missing(released, current); len(gone) > 0 {
		t.Fatalf("removed or changed since the release:\n%s", strings.Join(gone, "\n"))
	}
}
