// Command typecheck only supports tests. It checks that this module would compile for other platforms:
//
//	go run ./testnet/typecheck [GOOS/GOARCH...]
//
// It type-checks the module's packages and their dependencies from source, which takes seconds for each platform where go build and go
// vet take minutes. It does not check tests or assembly, and it does not link.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// platforms are the targets of cmd/p2pnode/packaging/release.sh besides linux/amd64, and Windows.
var platforms = []string{"linux/arm64", "linux/arm", "darwin/amd64", "darwin/arm64", "windows/amd64"}

func main() {
	if len(os.Args) > 1 {
		platforms = os.Args[1:]
	}
	c, status := newChecker("."), 0
	for _, platform := range platforms {
		if err := c.check(platform); err != nil {
			fmt.Fprintf(os.Stderr, "%s:\n%v\n", platform, err)
			status = 1
		} else {
			fmt.Println(platform, "ok")
		}
	}
	os.Exit(status)
}

// checker checks the packages in and below one directory.
type checker struct {
	dir   string
	fset  *token.FileSet
	files map[string]*ast.File // by path; most files are the same on all platforms
}

func newChecker(dir string) *checker {
	return &checker{dir: dir, fset: token.NewFileSet(), files: map[string]*ast.File{}}
}

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir string
	Standard        bool
	GoFiles         []string
	ImportMap       map[string]string
	Module          struct{ GoVersion string }
}

// check returns all errors for one platform.
func (c *checker) check(platform string) error {
	goos, goarch, _ := strings.Cut(platform, "/")
	sizes := types.SizesFor("gc", goarch)
	if sizes == nil {
		return errors.New("unknown platform: expected GOOS/GOARCH, such as linux/arm")
	}
	var stderr bytes.Buffer
	list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,Standard,GoFiles,ImportMap,Module", "./...")
	list.Dir, list.Stderr = c.dir, &stderr
	list.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	var faults []error
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // dependencies come first
		var p listed
		if err := packages.Decode(&p); err != nil {
			return fmt.Errorf("go list: %w", err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		files, err := c.parse(p)
		if err != nil {
			return err
		}
		cfg := types.Config{
			Importer:         importer{checked, p.ImportMap},
			Sizes:            sizes,
			IgnoreFuncBodies: p.Standard, // the Go project builds these for every platform
			Error:            func(err error) { faults = append(faults, err) },
		}
		if p.Module.GoVersion != "" {
			cfg.GoVersion = "go" + p.Module.GoVersion
		}
		checked[p.ImportPath], _ = cfg.Check(p.ImportPath, c.fset, files, nil) // its error is among the faults
	}
	return errors.Join(faults...)
}

func (c *checker) parse(p listed) ([]*ast.File, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		path := filepath.Join(p.Dir, name)
		if c.files[path] == nil {
			f, err := parser.ParseFile(c.fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			c.files[path] = f
		}
		files = append(files, c.files[path])
	}
	return files, nil
}

// importer resolves the imports of one package.
type importer struct {
	checked map[string]*types.Package
	renamed map[string]string // the standard library's vendored packages
}

func (i importer) Import(path string) (*types.Package, error) {
	if to, ok := i.renamed[path]; ok {
		path = to
	}
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("go list did not report %s", path)
}
