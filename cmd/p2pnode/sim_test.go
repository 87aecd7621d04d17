package main

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func runSim(ctx context.Context, out io.Writer, args ...string) error {
	root := (&app{out: out, err: io.Discard}).rootCommand()
	root.SetArgs(args)
	return root.ExecuteContext(ctx)
}

// The test runs the command that the page shows. With -update it rewrites the plot.
func TestPlotInTheDocsIsWhatTheCommandWrites(t *testing.T) {
	docs := filepath.Join("..", "..", "docs")
	page, err := os.ReadFile(filepath.Join(docs, "simulator.md"))
	require.NoError(t, err)
	command := regexp.MustCompile(`p2pnode (sim .* -o) simulator\.svg\n`).FindSubmatch(page)
	require.NotNil(t, command)
	committed, written := filepath.Join(docs, "simulator.svg"), filepath.Join(t.TempDir(), "plot.svg")
	if *update {
		written = committed
	}
	var out strings.Builder
	require.NoError(t, runSim(t.Context(), &out, append(strings.Fields(string(command[1])), written)...))
	want, err := os.ReadFile(written)
	require.NoError(t, err)
	have, err := os.ReadFile(committed)
	require.NoError(t, err)
	require.Equal(t, string(want), string(have), "run this test with -update")
	require.Contains(t, string(page), out.String()[strings.Index(out.String(), "MODEL"):], "the page shows the summary")
}

// cancelOnWrite cancels a context at the first output.
type cancelOnWrite struct {
	strings.Builder
	cancel context.CancelFunc
}

func (w *cancelOnWrite) Write(b []byte) (int, error) {
	w.cancel()
	return w.Builder.Write(b)
}

func TestInterruptedSweepKeepsItsResultsAndWritesNoFile(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out, file := &cancelOnWrite{cancel: cancel}, filepath.Join(t.TempDir(), "sweep.csv")
	err := runSim(ctx, out, "sim", "sweep", "--model", "push", "--nodes", "10,1000000", "--json", "-o", file)
	require.ErrorIs(t, err, context.Canceled)
	require.Regexp(t, `^\{"model":"push","nodes":10,.*\}\n$`, out.String())
	require.NoFileExists(t, file)
}

func TestSimProgressAppearsOnlyOnLongRuns(t *testing.T) {
	for quiet, want := range map[bool]string{false: "working, 5s\nworking, 10s\n", true: ""} {
		var stderr strings.Builder
		p := (&app{err: &stderr, quiet: quiet}).newSimProgress()
		for second := range time.Duration(12) {
			p.update(p.began.Add(second*time.Second), func() string { return "working" })
		}
		p.clear()
		require.Equal(t, want, stderr.String())
	}
}
