package e2e

// This file runs the command line against embedded nodes that have their own kinds and functions.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// needle is a kind whose only result is the byte in its payload.
type needle uint64

func (needle) Name() string  { return "needle" }
func (needle) Rate() float64 { return 1e6 }

func (needle) Complete(j *nonce.Job) error {
	j.Target = nonce.Target{1}
	return nil
}

func (needle) Open(j *nonce.Job) (nonce.Problem, error) {
	if len(j.Payload) != 1 {
		return nil, errors.New("the payload must be one byte")
	}
	return needle(j.Payload[0]), nil
}

func (n needle) Verify(x uint64) (nonce.Hash, bool) { return nonce.Hash{}, x == uint64(n) }

func (n needle) Scan(r nonce.Range) (nonce.Result, bool) {
	return nonce.Result{Nonce: uint64(n)}, r.Contains(uint64(n))
}

type embedded struct {
	*node.Node
	t              *testing.T
	binary, listen string
}

func startEmbedded(t *testing.T, works bool, work *node.WorkOptions, peers ...string) embedded {
	e := embedded{t: t, binary: testbin.Current(t), listen: "unix:" + filepath.Join(t.TempDir(), "s")}
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.Work.Enabled = works
	var err error
	e.Node, err = node.Start(t.Context(), cfg, node.Options{Work: work})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Close()) })
	require.NoError(t, e.Join(t.Context(), peers...))
	server, err := api.New(e.Node, api.Config{Listen: e.listen, Stop: func() {}, Logger: slog.Default()})
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	done := make(chan error)
	go func() { done <- server.Serve(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return e
}

// work returns the output and the error of a subcommand of work.
func (e embedded) work(line, stdin string) string {
	cmd := command(e.t.Context(), e.binary, append([]string{"--api", e.listen, "work"}, strings.Fields(line)...)...)
	cmd.Env, cmd.Stdin = testnet.Environment(), strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return fmt.Sprint(string(out), err)
}

func (e embedded) awaitWork(line, pattern string) {
	e.t.Helper()
	require.EventuallyWithT(e.t, func(c *assert.CollectT) {
		assert.Regexp(c, regexp.MustCompile("(?s)"+pattern), e.work(line, ""))
	}, time.Minute, 100*time.Millisecond)
}

func TestOwnKindsAndFunctions(t *testing.T) {
	t.Parallel()
	initial := func(_ context.Context, item, payload string) (string, error) { return item[:1] + payload, nil }
	own := &node.WorkOptions{
		Kinds: []nonce.Kind{needle(0)},
		Funcs: map[string]node.WorkFunc{"initial": {Item: initial}},
	}
	stock := startEmbedded(t, true, nil)
	submitter, worker := startEmbedded(t, false, own, stock.Addrs()...), startEmbedded(t, false, own, stock.Addrs()...)

	const search = "submit --algo needle --range 0:100 --name search --payload "
	require.Contains(t, stock.work(search+"2a", ""), `kind "needle" is not known`)
	require.Contains(t, submitter.work(search+"2a2a", ""), "one byte")
	require.Contains(t, submitter.work(search+"text", ""), "give the payload in hex")
	require.Contains(t, submitter.work(search+"2a", ""), "submitted")
	submitter.awaitWork("show search", `the kind "needle" is missing on 1 worker`)

	cfg := node.DefaultConfig(node.ProfileLocal)
	require.NoError(t, worker.Reload(t.Context(), cfg))
	submitter.awaitWork("show search", "state +done.*nonce 42")
	stock.awaitWork("show search", `state +unknown.*lacks the kind "needle"`)
	stock.awaitWork("watch search", `lacks the kind.*exit status 2`)
	stock.awaitWork("results search", `kind "needle" is not known.*exit status 2`)
	submitter.work("rm search", "")
	stock.awaitWork("show search", "no job")

	stock.work("submit --program initial --input - --payload . --attempts 1 --repeat-slow --name list", "ann\n\nbob\n")
	stock.awaitWork("results list", `a\.b\..*the function panicked at work_embedded_test.go:.*TestOwnKindsAndFunctions`)
	stock.work("submit --program initial --range 0:1 --name range", "")
	stock.awaitWork("show range", "not configured on 2 workers")

	cfg.Work.Programs = []node.ProgramConfig{{Name: "initial", Command: []string{stock.binary}}}
	require.ErrorContains(t, worker.Reload(t.Context(), cfg), `a Go function named "initial"`)
}

func TestInvalidWorkOptionsAreRefused(t *testing.T) {
	for want, work := range map[string]*node.WorkOptions{
		"Kinds[0] is nil":                {Kinds: []nonce.Kind{nil}},
		"exec is taken":                  {Kinds: []nonce.Kind{nonce.ExecKind{}}},
		`Funcs["F"] needs a name`:        {Funcs: map[string]node.WorkFunc{"F": {}}},
		`Funcs["f"] needs Item or Range`: {Funcs: map[string]node.WorkFunc{"f": {}}},
	} {
		_, err := node.New(node.DefaultConfig(node.ProfileLocal), node.Options{Work: work})
		require.ErrorContains(t, err, want)
	}
}
