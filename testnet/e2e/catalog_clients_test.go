package e2e

// These tests follow the service catalog of real nodes with unchanged clients of DNS and Consul, all on loopback.

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// upEach starts a testnet in which each node has its own config.toml.
func upEach(t testing.TB, configs ...string) testNet {
	t.Helper()
	o := real(t)
	l, err := o.Layout()
	require.NoError(t, err)
	p, err := l.Prepare(t.Context(), len(configs))
	require.NoError(t, err)
	for i, config := range configs {
		paths, err := node.HomePaths(l.Home(p.Nodes[i].Name))
		require.NoError(t, err)
		require.NoError(t, writeFile(paths.Config, []byte(config)))
	}
	n := testNet{t, o, l}
	_, err = l.BringUp(n.within(o.Deadline), p)
	require.NoError(t, err)
	return n
}

func reserveAddress(t testing.TB) string { return fmt.Sprint("127.0.0.1:", porttest.Reserve(t)) }

func portOfAddress(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// startThirdParty runs a program until the test ends, in a new directory with the given files and without the user's environment.
func startThirdParty(t testing.TB, files map[string]string, name string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HOME=" + cmd.Dir, "CHECKPOINT_DISABLE=1"}
	for file, text := range files {
		require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, file), []byte(text), 0o600))
	}
	log, err := os.Create(filepath.Join(cmd.Dir, "log"))
	require.NoError(t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // it has been killed
		if t.Failed() {
			t.Logf("log of %s:\n%s", name, testnet.Tail(log.Name()))
		}
	})
	return cmd
}

// bodyOf returns the body of a response, or the error's text.
func bodyOf(url string) string {
	r, err := (&http.Client{Timeout: 10 * time.Second}).Get(url)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	return string(body)
}

// dig returns the output of a query to a server on loopback, which includes any error.
func dig(t testing.TB, server string, args ...string) string {
	out, _ := command(t.Context(), "dig", append([]string{"-r", "@127.0.0.1", "-p", portOfAddress(server), "+tries=1"}, args...)...).CombinedOutput()
	return string(out)
}

// catalogClient starts a client of a node's listeners. The result returns the ports of the healthy instances of web that the client knows.
type catalogClient func(t *testing.T, dns, consul string) (ports func() []string)

func digClient(t *testing.T, dns, _ string) func() []string {
	return func() (ports []string) {
		for line := range strings.Lines(dig(t, dns, "+short", "_web._tcp.service.p2p.", "SRV")) {
			if fields := strings.Fields(line); len(fields) == 4 {
				ports = append(ports, fields[2])
			}
		}
		return ports
	}
}

func dnsmasqClient(t *testing.T, dns, _ string) func() []string {
	addr := reserveAddress(t)
	startThirdParty(t, map[string]string{"conf": "server=/p2p/127.0.0.1#" + portOfAddress(dns) + "\nrebind-domain-ok=/p2p/\n"},
		"dnsmasq", "--no-daemon", "--conf-file=conf", "--no-resolv", "--no-hosts", "--stop-dns-rebind", "--bind-interfaces",
		"--listen-address=127.0.0.1", "--port="+portOfAddress(addr))
	return digClient(t, addr, "")
}

func traefikClient(t *testing.T, _, consul string) func() []string {
	addr := reserveAddress(t)
	startThirdParty(t, map[string]string{"traefik.toml": fmt.Sprintf(`
global = {checkNewVersion = false, sendAnonymousUsage = false}
entryPoints.web.address = %q
providers.providersThrottleDuration = "100ms"
providers.consulCatalog = {endpoint = {address = %q}, watch = true, refreshInterval = "1h", exposedByDefault = false}
`, addr, consul)}, "traefik", "--configfile=traefik.toml")
	return func() []string {
		answered := map[string]bool{}
		for range 8 { // round robin reaches every instance
			answered[bodyOf("http://"+addr+"/shop")] = true
		}
		return slices.Collect(maps.Keys(answered))
	}
}

func prometheusClient(t *testing.T, _, consul string) func() []string {
	addr := reserveAddress(t)
	startThirdParty(t, map[string]string{"prometheus.yml": fmt.Sprintf(`
scrape_configs:
  - job_name: services
    consul_sd_configs: [{server: %q, refresh_interval: 200ms}]
    relabel_configs: [{source_labels: [__meta_consul_health, __meta_consul_dc], regex: "passing;dc1", action: keep}]
`, consul)}, "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+addr)
	return func() (ports []string) {
		var targets struct {
			Data struct {
				ActiveTargets []struct{ Labels map[string]string }
			}
		}
		_ = json.Unmarshal([]byte(bodyOf("http://"+addr+"/api/v1/targets")), &targets) // there are none while it starts
		for _, target := range targets.Data.ActiveTargets {
			ports = append(ports, strings.TrimPrefix(target.Labels["instance"], "127.0.0.1:"))
		}
		return ports
	}
}

func consulTemplateClient(t *testing.T, _, consul string) func() []string {
	const template = `{{datacenters}} {{with node}}{{.Node.Node}}{{end}} {{range nodes}}{{.Node}},{{end}}` +
		`{{range services}}{{range service .Name}} {{.Address}}:{{.Port}}{{end}}{{end}}`
	cmd := startThirdParty(t, map[string]string{"in": template},
		"consul-template", "-consul-addr="+consul, "-consul-retry-attempts=0", "-consul-retry-max-backoff=1s", "-template=in:out")
	return func() []string {
		out, _ := os.ReadFile(filepath.Join(cmd.Dir, "out")) // it is missing at first
		return strings.Fields(strings.NewReplacer("[dc1] n1 n1,n2,n3,", "", "127.0.0.1:", "").Replace(string(out)))
	}
}

// portServer starts a web server that responds with its port, and returns that port.
func portServer(t testing.TB) string {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr).Port)
	}))
	t.Cleanup(s.Close)
	return portOfAddress(s.URL)
}

func TestStockClientsFollowTheCatalog(t *testing.T) {
	t.Parallel()
	for programs, start := range map[string]catalogClient{
		"dig": digClient, "dnsmasq dig": dnsmasqClient, "traefik": traefikClient, "prometheus": prometheusClient, "consul-template": consulTemplateClient,
	} {
		t.Run(programs, func(t *testing.T) {
			need.Programs(t, strings.Fields(programs)...)
			t.Parallel()
			followCatalog(t, start)
		})
	}
}

// followCatalog changes the instances on n2 and n3, and expects a client of n1 to see each change. The web servers keep running, so only
// the catalog can tell the client that one is unhealthy.
func followCatalog(t *testing.T, start catalogClient) {
	dns, consul := reserveAddress(t), reserveAddress(t)
	n := upEach(t, fmt.Sprintf("dns.listen = %q\nconsul.listen = %q", dns, consul), "", "")
	ports := start(t, dns, consul)
	expect := func(what string, want ...string) {
		t.Helper()
		slices.Sort(want)
		n.poll(n.within(2*time.Minute), fmt.Sprint(what, want), func() (any, bool) {
			got := slices.Sorted(slices.Values(ports()))
			return got, slices.Equal(got, want)
		})
	}
	service := func(name string, args ...string) {
		t.Helper()
		_, code := n.run(name, "", append([]string{"service"}, args...)...)
		require.Zero(t, code, args)
	}
	register := func(name string) string {
		port := portServer(t)
		service(name, "register", "web", "--port", port, "--tag", "traefik.enable=true",
			"--tag", "traefik.http.routers.web.rule=Host(`127.0.0.1`) && PathPrefix(`/shop`)")
		return port
	}

	first := register("n2")
	expect("a new service", first)
	second := register("n3")
	expect("a second instance", first, second)
	service("n2", "maintenance", "web", "on")
	expect("maintenance", second)

	n.terminate("n1")
	service("n2", "maintenance", "web", "off")
	_, err := testnet.Restart(t.Context(), n.o, "n1")
	require.NoError(t, err)
	expect("a change during a restart", first, second)

	_, err = testnet.Kill(t.Context(), n.o, "n3")
	require.NoError(t, err)
	expect("a crash", first)
}

func TestCatalogListenersFailUntilFirstSync(t *testing.T) {
	need.Programs(t, "dig")
	t.Parallel()
	dns, consul := reserveAddress(t), reserveAddress(t)
	r := newReplicas(t, 2)
	for i, config := range []string{
		`service = [{name = "web", port = 80, address = "127.0.0.7"}]`,
		fmt.Sprintf("dns = {listen = %q, domain = 'consul'}\nconsul = {listen = %q, kv = ['/']}", dns, consul),
	} {
		paths, err := node.HomePaths(r.l.Home(r.p.Nodes[i].Name))
		require.NoError(t, err)
		require.NoError(t, writeFile(paths.Config, []byte(config)))
	}
	joiner := r.start(1, r.addrs[0])
	r.await(joiner, "running without a catalog", func(h api.Health, _ error) bool {
		return slices.ContainsFunc(h.Checks, func(c api.Check) bool { return c.Name == "catalog" && c.Status == node.CheckFail })
	})
	url := "http://" + consul + "/v1/health/service/web"
	require.Regexp(t, "^p2pnode: .*sync", bodyOf(url))
	require.Regexp(t, "^p2pnode: the keys are not available", bodyOf("http://"+consul+"/v1/kv/a"))
	require.Regexp(t, "(?s)SERVFAIL.*sync", dig(t, dns, "+tcp", "+time=60", "web.service.consul."))

	r.ready(r.start(0), joiner)
	require.NotContains(t, bodyOf(url), "p2pnode:")
	require.Eventually(t, func() bool { return strings.Contains(bodyOf(url), "127.0.0.7") }, 2*time.Minute, pollEvery)
	require.Equal(t, "127.0.0.7\n", dig(t, dns, "+tcp", "+time=60", "+short", "Web.Service.Consul."))
}
