package e2e

// This file lists the supported Go API, with one line for each declaration. It consists of the names that the user documentation
// shows, and of the types that those reach through signatures and fields. Such a type brings its exported fields and constants, and
// its methods, unless it is a handle: a struct without exported fields. Only the documented methods of a handle are supported.

import (
	"cmp"
	"fmt"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

const modulePrefix = "github.com/p2pnode/p2pnode/"

var releasedGoAPI = filepath.Join(fixtureDir(testbin.Latest), "go-api.txt")

func TestCompatGoAPI(t *testing.T) {
	t.Parallel()
	released, err := os.ReadFile(releasedGoAPI)
	require.NoError(t, err)
	current, absent := listGoAPI(t, checkoutRoot)
	require.Empty(t, absent, "documented names that do not exist")
	announced := announcedChanges(t)
	isAnnounced := func(line string) bool {
		name, _, _ := strings.Cut(line, " ")
		name = filepath.Base(name)
		return announced[name] || announced[strings.TrimSuffix(name, filepath.Ext(name))] // a type stands for its members
	}
	requireKept(t, slices.DeleteFunc(strings.Split(strings.TrimSpace(string(released)), "\n"), isAnnounced), current)
}

// announcedChanges returns the names whose removal or change the manual gives as a step of the upgrade.
func announcedChanges(t testing.TB) map[string]bool {
	announced := map[string]bool{}
	step := regexp.MustCompile("`([\\w.-]+)` (?:is gone|now takes|now returns)")
	for _, match := range step.FindAllStringSubmatch(readDoc(t, "upgrading.md"), -1) {
		announced[match[1]] = true
	}
	return announced
}

var supportedPackage = regexp.MustCompile(`^(discovery|nonce(/worker)?|node(/(api|client|consensus|handler|query))?|` +
	`gossipstate(/(replica|subscriber|invite|store|wire|vivaldi|sim/experiment|(aggregate|broadcast|ring|service)(/live)?))?)$`)

func TestCompatOtherPackagesSayThatTheyAreNotSupported(t *testing.T) {
	t.Parallel()
	listed, err := runIn(checkoutRoot, "go", "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
	require.NoError(t, err)
	for path := range strings.FieldsSeq(listed) {
		dir := strings.TrimPrefix(path, modulePrefix)
		if strings.Contains(dir, "internal/") {
			continue
		}
		files, err := filepath.Glob(filepath.Join(checkoutRoot, dir, "*.go"))
		require.NoError(t, err)
		saysSo := slices.ContainsFunc(files, func(name string) bool {
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.PackageClauseOnly|parser.ParseComments)
			require.NoError(t, err)
			return strings.Contains(file.Doc.Text(), "Not a supported API")
		})
		require.NotEqual(t, supportedPackage.MatchString(dir), saysSo, dir)
	}
}

func TestMakeFixturesOfGoAPI(t *testing.T) {
	if *updateFixtures != testbin.Latest {
		t.Skip("run it with -update-fixtures " + testbin.Latest)
	}
	lines, _ := listGoAPI(t, testbin.Source(t, testbin.Latest)) // later names are absent
	require.NoError(t, os.WriteFile(releasedGoAPI, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// goAPI collects the lines of an API.
type goAPI struct {
	lines   map[string]bool
	reached map[*types.TypeName]bool
	public  []*types.Package  // the importable packages
	aliases map[string]string // the importable names of internal types
}

// listGoAPI returns the sorted lines for the source in dir, and the documented names that it lacks.
func listGoAPI(t *testing.T, dir string) (lines, absent []string) {
	text, err := os.ReadFile(filepath.Join("testdata", "documented-go-names.txt"))
	require.NoError(t, err)
	documented := regexp.MustCompile(`(?m)^([a-z/]+) (\w+)\.?(.*)$`).FindAllStringSubmatch(string(text), -1)
	a := goAPI{lines: map[string]bool{}, reached: map[*types.TypeName]bool{}, aliases: map[string]string{}}
	packages := importLibrary(t, dir)
	for _, path := range slices.Sorted(maps.Keys(packages)) {
		a.addPackage(packages[path])
	}
	for _, d := range documented {
		if p := packages[modulePrefix+d[1]]; p == nil || !a.addDocumented(p.Scope().Lookup(d[2]), d[3]) {
			absent = append(absent, d[0])
		}
	}
	return slices.Sorted(maps.Keys(a.lines)), absent
}

// importLibrary compiles the importable packages of the product in dir, and returns them by path.
func importLibrary(t *testing.T, dir string) map[string]*types.Package {
	listed, err := runIn(dir, "go", "list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}",
		"./discovery/...", "./gossipstate/...", "./node/...", "./nonce/...")
	require.NoError(t, err)
	files := map[string]string{}
	for line := range strings.Lines(listed) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		files[path] = file
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	packages := map[string]*types.Package{}
	for path := range files {
		if strings.HasPrefix(path, modulePrefix) && !strings.Contains(path, "/internal/") {
			packages[path], err = from.Import(path)
			require.NoError(t, err)
		}
	}
	return packages
}

func nameOfObject(o types.Object) string { return o.Pkg().Path() + "." + o.Name() }

// addPackage notes the aliases by which p names the types of unsupported packages. A type may move there if an alias remains.
// Of several aliases, the first names the type.
func (a *goAPI) addPackage(p *types.Package) {
	a.public = append(a.public, p)
	for _, name := range p.Scope().Names() {
		alias, _ := p.Scope().Lookup(name).(*types.TypeName)
		if alias == nil || !alias.IsAlias() || !alias.Exported() {
			continue
		}
		if named, ok := types.Unalias(alias.Type()).(*types.Named); ok && isUnsupported(named.Obj().Pkg()) {
			a.aliases[nameOfObject(named.Obj())] = cmp.Or(a.aliases[nameOfObject(named.Obj())], nameOfObject(alias))
		}
	}
}

func isUnsupported(p *types.Package) bool {
	dir, isOurs := strings.CutPrefix(p.Path(), modulePrefix)
	return isOurs && !supportedPackage.MatchString(dir)
}

var qualifiedName = regexp.MustCompile(regexp.QuoteMeta(modulePrefix) + `[\w/]+\.\w+`)

// add records a line, and then the types of this module that t consists of.
func (a *goAPI) add(name, kind string, t types.Type) {
	line := fmt.Sprintf("%s %s %s", name, kind, types.TypeString(withoutParameterNames(t), nil))
	line = qualifiedName.ReplaceAllStringFunc(line, func(name string) string {
		if alias, found := a.aliases[name]; found {
			name = alias
		}
		return strings.TrimPrefix(name, modulePrefix)
	})
	a.lines[line] = true
	a.reach(t)
}

func withoutParameterNames(t types.Type) types.Type {
	s, ok := t.(*types.Signature)
	if !ok || s.TypeParams() != nil {
		return t
	}
	unnamed := func(tuple *types.Tuple) *types.Tuple {
		var vars []*types.Var
		for v := range tuple.Variables() {
			vars = append(vars, types.NewParam(token.NoPos, nil, "", withoutParameterNames(v.Type())))
		}
		return types.NewTuple(vars...)
	}
	return types.NewSignatureType(nil, nil, nil, unnamed(s.Params()), unnamed(s.Results()), s.Variadic())
}

// addDocumented adds o, and its member unless that is "". It reports whether both exist.
func (a *goAPI) addDocumented(o types.Object, member string) bool {
	if o == nil {
		return false
	}
	if _, isType := o.(*types.TypeName); !isType {
		a.add(nameOfObject(o), "is", o.Type())
		return true
	}
	a.reach(o.Type())
	if member == "" {
		return true
	}
	a.addMethods(o.Type(), member)
	found, _, _ := types.LookupFieldOrMethod(o.Type(), true, o.Pkg(), member)
	return found != nil || member == "*"
}

// addMethods adds the method of t with the given name, or all exported ones for "*".
func (a *goAPI) addMethods(t types.Type, name string) {
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if m := method.Obj(); m.Exported() && (name == "*" || name == m.Name()) {
			a.add(nameOfObject(types.Unalias(t).(*types.Named).Obj())+"."+m.Name(), "method", m.Type())
		}
	}
}

func (a *goAPI) reach(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			a.reach(argument)
		}
		if o := t.Origin().Obj(); o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path(), modulePrefix) && !a.reached[o] {
			a.reached[o] = true
			a.addType(t.Origin())
		}
	case *types.Map:
		a.reach(t.Key())
		a.reach(t.Elem())
	case interface{ Elem() types.Type }:
		a.reach(t.Elem())
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			a.reach(v.Type())
		}
	}
}

func (a *goAPI) addType(t *types.Named) {
	name := nameOfObject(t.Obj())
	switch u := t.Underlying().(type) {
	case *types.Struct:
		a.add(name, "type", types.NewStruct(nil, nil))
		isHandle := true
		for field := range u.Fields() {
			if field.Exported() {
				isHandle = false
				a.add(name+"."+field.Name(), "field", field.Type())
			}
		}
		if isHandle {
			return
		}
	case *types.Interface:
		// A further method would break those that implement the interface.
		a.add(name, fmt.Sprintf("type with %d methods,", u.NumMethods()), types.NewInterfaceType(nil, nil))
		for m := range u.Methods() {
			a.add(name+"."+m.Name(), "method", m.Type())
		}
	default:
		a.add(name, "type", u)
		a.addConstants(t)
	}
	a.addMethods(t, "*")
}

func (a *goAPI) addConstants(of types.Type) {
	for _, p := range a.public {
		for _, name := range p.Scope().Names() {
			if c, ok := p.Scope().Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), of) {
				a.add(nameOfObject(c), "is", c.Type())
			}
		}
	}
}
