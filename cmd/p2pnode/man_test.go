package main

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestEveryCommandHasAManPage(t *testing.T) {
	dir := t.TempDir()
	root := (&app{out: io.Discard, err: io.Discard}).rootCommand()
	root.SetArgs([]string{"man", dir})
	require.NoError(t, root.Execute())
	for _, top := range root.Commands() {
		for _, c := range appendCommands(nil, top) {
			require.FileExists(t, filepath.Join(dir, manName(c)+".1"))
		}
	}
	require.NoFileExists(t, filepath.Join(dir, "p2pnode-lock-guard.1"), "hidden commands have no page")
	page, err := os.ReadFile(filepath.Join(dir, "p2pnode.1"))
	require.NoError(t, err)
	require.Contains(t, string(page), `.BR p2pnode\-state (1)`)
	require.Contains(t, string(page), ".SH EXIT STATUS")
}

func TestManPageKeepsHelpTextLiteral(t *testing.T) {
	c := &cobra.Command{Use: "x KEY", Short: "Do it", Long: ".so file\n\n  printf 'a\\n' ~/…"}
	c.Flags().IntP("count", "n", 3, "repeat `N` times")
	page := manPage(c, versionInfo{Version: "1.2.3", Date: "2026-01-02T03:04:05Z"})
	require.Contains(t, page, `.TH "X" 1 "2026-01-02" "p2pnode 1.2.3"`)
	require.Contains(t, page, `
\&.so file
.PP
.nf
\&  printf \(aqa\en\(aq \(ti/\[u2026]
.fi
.SH OPTIONS
.TP
.B \-n, \-\-count N
\&repeat N times (default 3)
`)
}
