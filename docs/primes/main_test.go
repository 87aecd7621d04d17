package main

import (
	"context"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

func TestTheGuideShowsThisProgram(t *testing.T) {
	source, err := os.ReadFile("main.go")
	require.NoError(t, err)
	guide, err := os.ReadFile("../programs.md")
	require.NoError(t, err)
	text := string(source)
	require.Contains(t, string(guide), text[strings.Index(text, "// mersenne"):strings.Index(text, "\nfunc main")])
}

// addresses receives the addresses that run logs.
type addresses chan string

func (a addresses) Write(line []byte) (int, error) {
	if _, addr, ok := strings.Cut(string(line), "join me at "); ok {
		a <- strings.TrimSpace(addr)
	}
	return len(line), nil
}

func TestThreeNodesRunTheFunction(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	logged := make(addresses, 3)
	log.SetOutput(logged)
	var peers []string
	var listen string
	for range 3 {
		listen = "unix:" + filepath.Join(sockettest.Dir(t), "s")
		done := make(chan error, 1)
		go func() { done <- run(ctx, listen, peers...) }()
		select {
		case addr := <-logged:
			peers = append(peers, addr)
		case err := <-done:
			t.Fatal(err)
		}
		t.Cleanup(func() { require.NoError(t, <-done) })
	}
	client, err := api.NewClient(listen)
	require.NoError(t, err)
	job, err := client.SubmitJob(ctx, api.JobSpec{
		Kind: api.KindExec, Program: "mersenne", Range: api.Range{Start: 100, End: 700}, Chunk: 200, Stop: "all",
		Verify: 3, // so every node must run it
	})
	require.NoError(t, err)
	for job, err = range client.WatchJob(ctx, job.ID) {
		require.NoError(t, err)
	}
	digits := map[api.Uint64]string{}
	for _, f := range job.Found {
		digits[f.Nonce] = f.Value
	}
	require.Equal(t, map[api.Uint64]string{107: "33", 127: "39", 521: "157", 607: "183"}, digits)
}
