package program

import (
	"context"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func shell(t *testing.T, script string) Spec {
	return Spec{Command: []string{"sh", "-c", script}, Dir: t.TempDir(), Timeout: 2 * time.Minute, MaxOutput: 1 << 10}
}

// awaitLine returns the line that the program writes to a file.
func awaitLine(t *testing.T, s Spec, file string) string {
	t.Helper()
	var data []byte
	require.Eventually(t, func() bool {
		data, _ = os.ReadFile(filepath.Join(s.Dir, file))
		return strings.HasSuffix(string(data), "\n")
	}, time.Minute, 5*time.Millisecond)
	return strings.TrimSpace(string(data))
}

// interrupt stops a run once a descendant has written its ID to the file "pid", and checks that this process has ended.
func interrupt(t *testing.T, s Spec) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() {
		_, _, err := Run(ctx, s)
		result <- err
	}()
	pid, err := strconv.Atoi(awaitLine(t, s, "pid"))
	require.NoError(t, err)
	cancel()
	require.ErrorIs(t, <-result, ErrInterrupted)
	p, err := readStat(pid)
	require.True(t, err != nil || p.zombie, "the descendant still runs")
}

func TestDescendantsCleanUpBeforeRunReturns(t *testing.T) {
	for name, launch := range map[string]string{
		"child":                   `sh -c "$JOB" &`,
		"child in a new session":  `env -i setsid sh -c "$JOB" &`,
		"orphan in a new group":   `bash -c 'set -m; env -i sh -c "$JOB" &';`,
		"orphan in a new session": `(setsid sh -c "$JOB" &);`,
	} {
		t.Run(name, func(t *testing.T) {
			s := shell(t, launch+" exec sleep 100")
			s.Env = []string{`JOB=trap 'sleep 0.05; echo >cleaned; exit' TERM; echo $$ >pid; while :; do sleep 0.1; done`}
			s.Grace = time.Minute
			interrupt(t, s)
			require.FileExists(t, filepath.Join(s.Dir, "cleaned"))
		})
	}
}

func TestStopKillsStubbornDescendantsButNoOtherChild(t *testing.T) {
	other := exec.Command("cat")
	input, err := other.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, other.Start())
	s := shell(t, `setsid sh -c 'trap "" TERM; echo $$ >pid; exec sleep 100' & wait`)
	s.Grace = 20 * time.Millisecond
	interrupt(t, s)
	input.Close()
	require.NoError(t, other.Wait())
}

func TestIgnoredSignalsAreResetOnlyForTheProgram(t *testing.T) {
	signal.Ignore(syscall.SIGPIPE, syscall.SIGHUP, syscall.SIGTTIN)
	before := ignoredMask()
	require.NotZero(t, before)
	output, _, err := Run(t.Context(), shell(t, "exec grep SigIgn /proc/self/status"))
	require.NoError(t, err)
	require.Regexp(t, "[08]0000000\n$", string(output), "signals 1 to 31")
	require.Equal(t, before, ignoredMask())
}

func TestDaemonMayKeepWritingToTheOutput(t *testing.T) {
	s := shell(t, `(until [ -e go ]; do sleep 0.05; done; head -c 200000 /dev/zero; echo $? >wrote) & echo started`)
	output, _, err := Run(t.Context(), s)
	require.NoError(t, os.WriteFile(filepath.Join(s.Dir, "go"), nil, 0o600))
	require.NoError(t, err)
	require.Equal(t, "started\n", string(output))
	require.Equal(t, "0", awaitLine(t, s, "wrote"))
}

func TestRunDistinguishesFailures(t *testing.T) {
	_, log, err := Run(t.Context(), shell(t, "cat; echo broken >&2; exit 127"))
	var exit *ExitError
	require.ErrorAs(t, err, &exit)
	require.Equal(t, ExitError{Code: 127}, *exit)
	require.Equal(t, "broken", log)

	_, log, err = Run(t.Context(), Spec{Command: []string{"./missing"}})
	require.ErrorIs(t, err, ErrNotStarted)
	require.Contains(t, log, "no such file")

	_, _, err = Run(t.Context(), shell(t, "exec yes"))
	require.ErrorIs(t, err, ErrTooLarge)

	s := shell(t, "sleep 100 &")
	s.WholeOutput, s.Grace = true, 20*time.Millisecond
	_, _, err = Run(t.Context(), s)
	require.ErrorIs(t, err, errLeftOpen)
}
