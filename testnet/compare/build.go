package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// binaries holds the paths of the programs under comparison, which are in a disposable directory.
type binaries struct{ dir, p2pnode, agent, bare, crowd string }

// build compiles the programs into dir. If p2pnode is not empty, it names an existing binary to use instead of building
// one.
func build(dir, p2pnode string) (binaries, error) {
	if _, err := os.Stat("agent/main.go"); err != nil {
		return binaries{}, errors.New("no agent/main.go here: start with 'go -C testnet/compare run .' in the repository")
	}
	in := func(name string) string { return filepath.Join(dir, name) }
	b := binaries{dir: dir, agent: in("agent"), bare: in("bare"), crowd: in("crowd"), p2pnode: in("p2pnode")}
	for _, program := range []string{"agent", "bare", "crowd"} {
		if err := goBuild(".", in(program), "./"+program); err != nil {
			return b, err
		}
	}
	if p2pnode != "" {
		var err error
		b.p2pnode, err = filepath.Abs(p2pnode)
		return b, err
	}
	// Build p2pnode in its own module, so that it uses its own dependency versions.
	return b, goBuild("../..", b.p2pnode, "./cmd/p2pnode")
}

// The last release: its name as a contender, and its commit.
const (
	released       = "p2pnode-0.9"
	releasedCommit = "ac02a19c"
)

// buildReleasedCrowd builds the present ./crowd with the library of the last release, and returns its path.
func buildReleasedCrowd(dir string) (string, error) {
	source, program := filepath.Join(dir, "released"), filepath.Join(dir, "released-crowd")
	if err := os.RemoveAll(source); err != nil {
		return "", err
	}
	for _, args := range [][]string{{"clone", "--quiet", "--no-checkout", "../..", source}, {"-C", source, "checkout", "--quiet", releasedCommit}} {
		if said, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			return "", fmt.Errorf("%s needs a clone with the whole history: %w\n%s", released, err, said)
		}
	}
	crowd := filepath.Join(source, "testnet", "compare", "crowd")
	if err := errors.Join(os.RemoveAll(crowd), os.CopyFS(crowd, os.DirFS("crowd"))); err != nil {
		return "", err
	}
	return program, goBuild(crowd, program, ".")
}

func goBuild(dir, output, pkg string) error {
	cmd := exec.Command("go", "build", "-o", output, pkg)
	cmd.Dir = dir
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", pkg, err, said)
	}
	return nil
}
