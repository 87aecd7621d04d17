package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
)

const (
	cacheKeys     = 200
	cacheDeadline = 2 * time.Minute // for each step
)

// cacheProcess is a running gossipstate/ring/examples/cache.
type cacheProcess struct {
	cmd            *exec.Cmd
	url, bootstrap string
}

func startCache(t *testing.T, program string, args ...string) cacheProcess {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env, cmd.Stderr = testnet.Environment("TMPDIR="+t.TempDir()), t.Output()
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context has killed it
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	printed := regexp.MustCompile(`^serving (\S+); .* -bootstrap (\S+)`).FindStringSubmatch(line)
	require.NotNil(t, printed, line)
	return cacheProcess{cmd, printed[1], printed[2]}
}

// request returns the body of a successful response.
func (p cacheProcess) request(t require.TestingT, method, path, body string) string {
	req, err := http.NewRequest(method, p.url+path, strings.NewReader(body))
	require.NoError(t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, resp.StatusCode, "%s %s: %s", method, path, text)
	return string(text)
}

// requireBalanced checks that the members are all active and hold the given number of copies between them.
func requireBalanced(t require.TestingT, copies int, members ...cacheProcess) {
	sum := 0
	for _, p := range members {
		var status struct{ Active, Keys int }
		require.NoError(t, json.Unmarshal([]byte(p.request(t, http.MethodGet, "/status", "")), &status))
		require.Equal(t, len(members), status.Active, "active members")
		require.True(t, copies == 0 || status.Keys > 0, "a member holds no key")
		sum += status.Keys
	}
	require.Equal(t, copies, sum, "copies of keys")
}

// The keys are written to two members, of which one crashes and the other leaves. Two members that joined in between then serve them all.
func TestTheExampleCacheKeepsItsKeysThroughAJoinACrashAndALeave(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("starts processes of the example")
	}
	program := filepath.Join(t.TempDir(), "cache")
	out, err := exec.Command("go", "build", "-o", program, "../../gossipstate/ring/examples/cache").CombinedOutput()
	require.NoError(t, err, "%s", out)
	step := func(what string, check func(*assert.CollectT)) {
		t.Helper()
		require.EventuallyWithT(t, check, cacheDeadline, 100*time.Millisecond, what)
	}

	a := startCache(t, program)
	b := startCache(t, program, "-bootstrap", a.bootstrap)
	step("the first two join", func(t *assert.CollectT) { requireBalanced(t, 0, a, b) })
	step("both hold every key", func(t *assert.CollectT) {
		for i := range cacheKeys {
			a.request(t, http.MethodPut, fmt.Sprint("/keys/user/", i), fmt.Sprint("value ", i))
		}
		requireBalanced(t, 2*cacheKeys, a, b)
	})

	c, d := startCache(t, program, "-bootstrap", b.bootstrap), startCache(t, program, "-bootstrap", b.bootstrap)
	step("two more join and take their share", func(t *assert.CollectT) { requireBalanced(t, 2*cacheKeys, a, b, c, d) })

	require.NoError(t, a.cmd.Process.Kill())
	step("the survivors restore the second copy", func(t *assert.CollectT) { requireBalanced(t, 2*cacheKeys, b, c, d) })

	require.NoError(t, b.cmd.Process.Signal(os.Interrupt))
	stuck := time.AfterFunc(cacheDeadline, func() { _ = b.cmd.Process.Kill() })
	defer stuck.Stop()
	require.NoError(t, b.cmd.Wait(), "the leaving member finishes its handoff")
	step("the two that remain serve every key", func(t *assert.CollectT) {
		requireBalanced(t, 2*cacheKeys, c, d)
		for i := range cacheKeys {
			require.Equal(t, fmt.Sprint("value ", i), d.request(t, http.MethodGet, fmt.Sprint("/keys/user/", i), ""))
		}
	})
}
