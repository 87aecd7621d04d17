package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/internal/lab"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// kubo is a DHT server, and a relay with its default limits, on a public host of a lab. A lab has no way out, and all of
// kubo's contacts with public services are switched off as well.
type kubo struct {
	t         *testing.T
	lab       *lab.Lab
	host      int
	dir, addr string
	kill      func()
}

const kuboSettings = `{
	"Bootstrap": [], "AutoConf": {"Enabled": false}, "AutoTLS": {"Enabled": false}, "HTTPRetrieval": {"Enabled": false},
	"Discovery": {"MDNS": {"Enabled": false}}, "DNS": {"Resolvers": {}}, "Ipns": {"DelegatedPublishers": []},
	"Routing": {"Type": "dhtserver", "DelegatedRouters": []}, "Swarm": {"DisableNatPortMap": true},
	"Pubsub": {"Enabled": true},
	"Plugins": {"Plugins": {"telemetry": {"Config": {"Mode": "off"}}}}, "Internal": {"Libp2pForceReachability": "public"}
}`

func startKubo(t *testing.T, hosts *lab.Lab) *kubo {
	t.Helper()
	return startKuboOn(t, hosts, 0)
}

func startKuboOn(t *testing.T, hosts *lab.Lab, host int) *kubo {
	t.Helper()
	need.Programs(t, "ipfs")
	k := &kubo{t: t, lab: hosts, host: host, dir: t.TempDir()}
	require.NoError(t, k.spawn("init", "--empty-repo").Wait(), k.output())
	file := filepath.Join(k.dir, "repo", "config")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	var config, settings map[string]any
	require.NoError(t, json.Unmarshal(text, &config))
	require.NoError(t, json.Unmarshal([]byte(kuboSettings), &settings))
	maps.Copy(config, settings)
	text, err = json.Marshal(config)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	k.addr = fmt.Sprintf("/ip4/%s/tcp/4001/p2p/%s", hosts.Addr(host), config["Identity"].(map[string]any)["PeerID"])
	k.start()
	return k
}

func (k *kubo) spawn(args ...string) *exec.Cmd {
	log, err := os.Create(filepath.Join(k.dir, "log"))
	require.NoError(k.t, err)
	defer log.Close()
	cmd := exec.Command("ipfs", args...)
	cmd.Env = []string{"IPFS_PATH=" + filepath.Join(k.dir, "repo"), "IPFS_TELEMETRY=off", "HOME=" + k.dir}
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(k.t, k.lab.Start(k.host, cmd))
	return cmd
}

// output returns what the latest command has printed.
func (k *kubo) output() string {
	text, _ := os.ReadFile(filepath.Join(k.dir, "log"))
	return string(text)
}

func (k *kubo) start() {
	daemon := k.spawn("daemon")
	k.kill = func() {
		_ = daemon.Process.Kill() // it may have ended already
		_ = daemon.Wait()
	}
	k.t.Cleanup(k.kill)
	require.Eventually(k.t, func() bool { return strings.Contains(k.output(), "Daemon is ready") }, soon, pollEvery)
}

func TestNodesThatKnowOnlyKuboShareStateAndWork(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 1, lab.Cone, lab.Symmetric, lab.Cone)
	require.NoError(t, hosts.Limit(3, 256_000))
	k, n := startKubo(t, hosts), newFaultNet(t, hosts)
	flags := []string{"--profile", "wan", "--static-relay", k.addr, "--rendezvous", k.addr}
	first := n.start(t, 1, nil, append(flags, "--private")...)
	values := map[string]string{}
	for i := range 100 {
		key, value := fmt.Sprintf("app/%d", i), make([]byte, 10_000)
		rand.Read(value)
		values[key] = string(value)
		n.set(first, key, values[key])
	}
	began := time.Now()
	var joiners []*testnet.Child
	for _, host := range []int{2, 3} {
		name := n.plan.Nodes[host].Name
		n.cli(name, "init", "--profile", "wan")
		n.settings(t, host, oneThread+"enabled = true\n")
		n.cli(first, "access", "grant", strings.TrimSpace(n.cli(name, "id")))
		onHost := func(cmd *exec.Cmd) error { return hosts.Start(host, cmd) }
		c, err := n.l.SpawnBy(onHost, n.plan.Nodes[host], nil, append(flags, "--authority", n.plan.Nodes[1].ID)...)
		require.NoError(t, err)
		joiners = append(joiners, c)
	}
	for _, c := range joiners {
		ctx := n.within(3 * soon)
		_, err := c.Ready(ctx)
		require.NoError(t, err)
		for key, value := range values {
			n.sees(ctx, c.Name, key, value)
		}
		t.Logf("%s has 1 MB after %v", c.Name, time.Since(began))
	}

	// The submitter does not work, so the job and its result must cross the poor links
	found := lastLine(t, n.cli(first, "work", "submit", "--algo", "sha256d", "--payload", genesis,
		"--range", "2080000000:2090000000", "--wait", "--json")).Found
	require.Len(t, found, 1)
	require.Equal(t, genesisHash, found[0].Hash)
	t.Logf("the job has ended after %v", time.Since(began))
}

func TestInviteCarriesAStaticRelayThatRestarts(t *testing.T) {
	t.Parallel()
	hosts := newLab(t, 1, lab.Symmetric, lab.Symmetric)
	k, n := startKubo(t, hosts), newFaultNet(t, hosts)
	first := n.placed(t, n.start(t, 1, nil, "--private", "--static-relay", k.addr))
	n.cli(first, "health")

	k.kill()
	n.warns(first, "relay-unusable")
	c, _ := n.check(t, first)
	require.Equal(t, "relay-unusable", c.Cause)
	token := strings.TrimSpace(n.cli(first, "access", "invite"))

	k.start()
	second := n.placed(t, n.start(t, 2, nil, "--invite", token))
	n.set(first, "color", "teal")
	n.sees(n.within(soon), second, "color", "teal")
}

// Kubo drops a message whose sequence number is not above the last one of its author.
func TestKuboSubscribesToABusyTopicOfAnOpenNetwork(t *testing.T) {
	t.Parallel()
	n := upLANOf(t, node.ProfileWAN, 3)
	p, err := n.l.Load()
	require.NoError(t, err)
	k := startKubo(t, n.lab)
	require.NoError(t, k.spawn("swarm", "connect", n.addrs(p, 2)[0]).Wait(), k.output())
	subscriber := k.spawn("pubsub", "sub", "/p2pnode/"+n.l.Network()+"/state/main/1")
	t.Cleanup(func() { _, _ = subscriber.Process.Kill(), subscriber.Wait() })
	received := func(value string) bool { return strings.Contains(k.output(), value) }
	n.poll(n.within(soon), "kubo to subscribe", func() (any, bool) {
		n.set("n1", "key", "<first>")
		return nil, received("<first>")
	})
	for i := range 60 {
		value := fmt.Sprintf("<%d>", i)
		n.set(p.Nodes[i%3].Name, "key", value)
		n.poll(n.within(soon), "kubo to receive "+value, func() (any, bool) { return nil, received(value) })
	}
	require.Positive(t, n.counted("n3", "p2pnode_pushes_total", "event", "handed_over"))
}
