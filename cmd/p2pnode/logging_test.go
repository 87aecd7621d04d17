package main

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logging"
	"github.com/p2pnode/p2pnode/node"
)

// debugLoggers runs a node that joins a seed, until each wanted logger has written a debug line. It returns all loggers that wrote one,
// and fails if a line is not JSON.
func debugLoggers(t *testing.T, level, env string, want ...string) map[string]bool {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	seed, err := node.Start(ctx, node.DefaultConfig(node.ProfileLocal), node.Options{})
	require.NoError(t, err)
	defer seed.Close()
	cmd := exec.CommandContext(ctx, "p2pnode", "run", "--profile", "local", "--home", t.TempDir(), "--api", "off", "--json",
		"--bootstrap", seed.Addrs()[0], "--log-format", "json", "--log-level", level)
	cmd.Env = append(os.Environ(), "GOLOG_LOG_LEVEL="+env)
	stderr, err := cmd.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	defer func() { cancel(); _ = cmd.Wait() }() // it is killed

	seen := map[string]bool{}
	lines := bufio.NewScanner(stderr)
	lines.Buffer(nil, 1<<20)
	for _, name := range want {
		for !seen[name] {
			require.True(t, lines.Scan(), "no debug line of %s, only of %v", name, seen)
			var line struct{ Level, Logger string }
			require.NoError(t, json.Unmarshal(lines.Bytes(), &line), lines.Text())
			if line.Level == "debug" {
				seen[line.Logger] = true
			}
		}
	}
	return seen
}

func TestDebugLogIncludesTheLibraries(t *testing.T) {
	debugLoggers(t, "debug", "", "pubsub", "pubsub/rpc", "swarm2", "dht", logging.OwnLogger)
}

func TestGologLevelSelectsSubsystems(t *testing.T) {
	require.Equal(t, map[string]bool{"dht": true, "pubsub": true}, debugLoggers(t, "info", "dht=debug,pubsub=debug", "dht", "pubsub"))
}

func TestGologOutputThatCannotBeOpenedIsIgnored(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "p2pnode", "version")
	cmd.Env = append(os.Environ(), "GOLOG_FILE="+t.TempDir()+"/missing/log", "GOLOG_URL=unknown://", "GOLOG_OUTPUT=file+url")
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
