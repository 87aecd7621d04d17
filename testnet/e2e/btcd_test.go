package e2e

// This file runs btcd and `p2pnode work mine` for the tests of mining.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/chainhash/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

var btcdBinary = sync.OnceValues(func() (string, error) { return runIn("../tools", "go", "tool", "-n", "btcd") })

// anyoneCanSpend is the witness script of the address that the tests mine to.
var anyoneCanSpend = []byte{txscript.OP_TRUE}

func payoutAddress(t testing.TB, chain *chaincfg.Params) string {
	addr, err := address.NewAddressWitnessScriptHash(chainhash.HashB(anyoneCanSpend), chain)
	require.NoError(t, err)
	return addr.String()
}

// btcd is a Bitcoin node without peers. Miners reach it directly, or through a relay that can interfere.
type btcd struct {
	n          testNet
	chain      *chaincfg.Params
	dir        string
	url, relay string
	password   string
	process    *exec.Cmd

	override  atomic.Pointer[map[string]any] // fields that the relay replaces in templates
	refuse    atomic.Bool                    // the relay fails submitblock
	announced sync.Map                       // by height, when the relay first replaced fields of a template
}

func startBtcd(n testNet, chain *chaincfg.Params) *btcd {
	b := &btcd{n: n, chain: chain, dir: n.t.TempDir(), url: fmt.Sprint("http://127.0.0.1:", porttest.Reserve(n.t))}
	relay := httptest.NewServer(b)
	n.t.Cleanup(relay.Close)
	b.relay = relay.URL
	b.start("first-secret")
	return b
}

func (b *btcd) cookie() string { return filepath.Join(b.dir, "cookie") }

func (b *btcd) start(password string) {
	t := b.n.t
	binary, err := btcdBinary()
	require.NoError(t, err)
	b.password = password
	require.NoError(t, os.WriteFile(b.cookie(), []byte("miner:"+password+"\n"), 0o600))
	b.process = exec.Command(strings.TrimSpace(binary), "--"+b.chain.Name, "--datadir="+b.dir, "--logdir="+b.dir, "--nolisten", "--nodnsseed",
		"--notls", "--rpclisten="+strings.TrimPrefix(b.url, "http://"), "--rpcuser=miner", "--rpcpass="+password,
		"--miningaddr="+payoutAddress(t, b.chain), "--utxocachemaxsize=1")
	b.process.Env = []string{"HOME=" + b.dir}
	startUntilCleanup(t, b.process)
	b.n.poll(b.n.within(soon), "btcd to answer", func() (any, bool) {
		err := b.try(new(int), "getblockcount")
		return err, err == nil
	})
}

func (b *btcd) stop() {
	require.NoError(b.n.t, b.process.Process.Signal(os.Interrupt))
	require.NoError(b.n.t, b.process.Wait())
}

func startUntilCleanup(t testing.TB, cmd *exec.Cmd) {
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have ended
}

func (b *btcd) post(ctx context.Context, password string, body []byte) (status int, reply []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, b.url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.SetBasicAuth("miner", password)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	reply, err = io.ReadAll(resp.Body)
	return resp.StatusCode, reply, err
}

func (b *btcd) try(result any, method string, params ...any) error {
	request, _ := json.Marshal(map[string]any{"jsonrpc": "1.0", "id": 1, "method": method, "params": params})
	_, body, err := b.post(b.n.t.Context(), b.password, request)
	reply := struct{ Result, Error any }{Result: result}
	if err = cmp.Or(err, json.Unmarshal(body, &reply)); reply.Error != nil {
		return fmt.Errorf("%s: %v", method, reply.Error)
	}
	return err
}

func (b *btcd) call(method string, params ...any) (result any) {
	b.n.t.Helper()
	require.NoError(b.n.t, b.try(&result, method, params...))
	return result
}

func (b *btcd) block(height int) (block wire.MsgBlock) {
	text := b.call("getblock", b.call("getblockhash", height), 0).(string)
	require.NoError(b.n.t, block.Deserialize(hex.NewDecoder(strings.NewReader(text))))
	return block
}

// setTarget makes the relay require hashes with the given number of leading hex zeros. Every second hash meets btcd's
// own target.
func (b *btcd) setTarget(zeros int) {
	b.override.Store(&map[string]any{"target": strings.Repeat("0", zeros) + strings.Repeat("f", 64-zeros)})
}

// ServeHTTP is the relay.
func (b *btcd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	request, _ := io.ReadAll(r.Body)
	if b.refuse.Load() && bytes.Contains(request, []byte("submitblock")) {
		w.WriteHeader(http.StatusBadGateway)
		return
	}
	_, password, _ := r.BasicAuth()
	status, body, _ := b.post(r.Context(), password, request)
	var reply struct{ Result map[string]any }
	if fields := b.override.Load(); fields != nil && json.Unmarshal(body, &reply) == nil && reply.Result["coinbasevalue"] != nil {
		b.announced.LoadOrStore(int(reply.Result["height"].(float64)), time.Now())
		maps.Copy(reply.Result, *fields)
		body, _ = json.Marshal(reply)
	}
	w.WriteHeader(cmp.Or(status, http.StatusBadGateway))
	_, _ = w.Write(body)
}

// minerLine is a line of `work mine --json`.
type minerLine struct {
	Type, Verdict, Hash, Reason                         string
	Height, Accepted, Stale, Rejected, Pending, Workers int
	Rate                                                float64
	Waiting                                             struct{ Cause string }
}

// minerProcess is a running `work mine --json`.
type minerProcess struct {
	n    testNet
	cmd  *exec.Cmd
	file string // its standard output and error
	read int    // lines that await has consumed
}

// mine starts a miner on n1, through the relay. args override its flags.
func (b *btcd) mine(args ...string) *minerProcess {
	n := b.n
	out, err := os.CreateTemp(b.dir, "miner")
	require.NoError(n.t, err)
	defer out.Close()
	cmd := command(n.within(5*soon), n.l.Binary, append([]string{"--node", n.l.Name + "/n1", "--json", "work", "mine",
		"--rpc", b.relay, "--rpc-cookie", b.cookie(), "--address", payoutAddress(n.t, b.chain)}, args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = testnet.Environment("P2PNODE_TESTNET_DIR="+n.l.Root), out, out
	startUntilCleanup(n.t, cmd)
	return &minerProcess{n: n, cmd: cmd, file: out.Name()}
}

func (m *minerProcess) output() string {
	text, err := os.ReadFile(m.file)
	require.NoError(m.n.t, err)
	return string(text)
}

// await returns the next line that matches.
func (m *minerProcess) await(what string, matches func(minerLine) bool) (line minerLine) {
	m.n.t.Helper()
	m.n.poll(m.n.within(2*soon), what, func() (any, bool) {
		lines := strings.Split(m.output(), "\n")
		for m.read < len(lines)-1 {
			line, m.read = minerLine{}, m.read+1
			if json.Unmarshal([]byte(lines[m.read-1]), &line) == nil && matches(line) {
				return nil, true
			}
		}
		return lines[max(0, len(lines)-5):], false
	})
	return line
}

func (m *minerProcess) nextBlock() minerLine {
	m.n.t.Helper()
	return m.await("a block", func(l minerLine) bool { return l.Type == "block" })
}

func (m *minerProcess) exits(code int) (output string) {
	m.n.t.Helper()
	require.Equal(m.n.t, code, exitCode(m.n.t, m.cmd.Wait()), m.output())
	require.NotContains(m.n.t, m.output(), "secret")
	return m.output()
}

func (m *minerProcess) kill() {
	require.NoError(m.n.t, m.cmd.Process.Kill())
	require.Error(m.n.t, m.cmd.Wait())
}

// interrupt stops the miner as Ctrl-C does, and returns its result.
func (m *minerProcess) interrupt() minerLine {
	require.NoError(m.n.t, m.cmd.Process.Signal(os.Interrupt))
	return m.await("the result", func(l minerLine) bool { return l.Type == "result" })
}
