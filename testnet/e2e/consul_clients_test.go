package e2e

// These tests read keys and register services with unchanged clients of Consul, all on loopback.

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

func consulSettings(listen string) string {
	return fmt.Sprintf(`consul = {listen = %q, kv = ["app/", "traefik/"], register = true, ignore_consistent = true}`, listen)
}

// consulNet has three nodes. Clients use the listener of n1, and keys are written on n2.
type consulNet struct {
	testNet
	listener string
}

func (n consulNet) apply(prefix, file string) {
	n.t.Helper()
	_, code := n.run("n2", file, "state", "apply", "-", "--prefix", prefix, "--prune")
	require.Zero(n.t, code)
}

// expect waits until the result of get matches a pattern.
func (n consulNet) expect(pattern string, get func() string) {
	n.t.Helper()
	n.poll(n.within(2*time.Minute), pattern, func() (any, bool) {
		got := get()
		return got, regexp.MustCompile(pattern).MatchString(got)
	})
}

// awaitCatalog waits until a listener has the catalog, and n1 an address in it.
func (n consulNet) awaitCatalog(listener string) {
	n.t.Helper()
	n.expect(`"Address": ?"127.0.0.1"`, func() string { return bodyOf("http://" + listener + "/v1/catalog/node/n1") })
}

// runClient runs a program without the user's environment, and returns its output, followed by its error if it fails.
func (n consulNet) runClient(name string, args ...string) string {
	cmd := exec.CommandContext(n.t.Context(), name, args...)
	cmd.Env = []string{"CONSUL_HTTP_ADDR=" + n.listener, "CHECKPOINT_DISABLE=1", "NODE_PATH=" + os.Getenv("NODE_PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%s%v", out, err)
	}
	return string(out)
}

// instancesOnN3 returns the healthy instances of a service, as another node lists them.
func (n consulNet) instancesOnN3(service string) func() string {
	return func() string {
		out, _ := n.run("n3", "", "service", "ls", service, "--healthy", "-q")
		return out
	}
}

func TestStockClientsOfConsul(t *testing.T) {
	t.Parallel()
	listener := reserveAddress(t)
	const coordinates = "\nnetwork.coordinates = true"
	n := consulNet{upEach(t, consulSettings(listener)+coordinates, coordinates, ""), listener}
	for program, use := range map[string]func(consulNet){
		"consul": useConsulCommand, "consul-template": useConsulTemplate, "traefik": useTraefikKV, "node": useNPMConsul,
	} {
		t.Run(program, func(t *testing.T) {
			need.Programs(t, program)
			n := n
			n.t = t
			n.awaitCatalog(listener)
			use(n)
		})
	}
}

func useConsulCommand(n consulNet) {
	consul := func(line, pattern string) {
		n.t.Helper()
		n.expect(pattern, func() string { return n.runClient("consul", strings.Fields(line)...) })
	}
	n.apply("app/", `{"a": "1", "db": {"host": "h"}}`)
	consul("kv get -recurse app/", `^app/a:1\napp/db/host:h\n$`)
	consul("kv get app/a", `^1\n$`)
	consul("kv get -keys app/", `^app/a\napp/db/\n$`)
	consul("watch -type keyprefix -prefix app/", `"Key": "app/db/host"`)
	out, _ := n.run("n1", n.runClient("consul", "kv", "export", "app/"), "state", "apply", "-", "--prefix", "app/", "--prune")
	require.Equal(n.t, "0 created, 0 updated, 0 deleted, 2 unchanged\n", out)

	consul("members", `(?s)n1 .*alive.*n2 .*alive.*n3 .*alive`)
	consul("info", `version = 1.7.3`)
	consul("catalog nodes -near n3", `^Node .*\nn3 `)
	consul("rtt n2", `^Estimated n2 <-> n1 rtt`)

	consul("services register -name api -id api/1 -port 80", `^Registered`)
	n.expect(":80\n", n.instancesOnN3("api"))
	consul("maint -enable -service api/1 -reason deploy", `is now enabled`)
	consul("maint", `(?s)api/1.*deploy`)
	n.expect("^$", n.instancesOnN3("api"))
	consul("services deregister -id api/1", `^Deregistered`)
	consul("catalog nodes -service api", `^No nodes match`)

	consul("kv put app/a 2", `(?s)state apply.*exit status 1$`)
	consul("kv put -cas -modify-index 1 app/a 2", `(?s)state apply.*exit status 1$`)
	consul("lock job true", `(?s)lock run.*exit status 1$`)
}

func useConsulTemplate(n consulNet) {
	n.apply("app/", "a=1\nb=2")
	const template = `{{key "app/a"}} {{keyOrDefault "app/b" "none"}} {{range ls "app"}}{{.Key}},{{end}} {{len (tree "app")}}` +
		`{{range service "none~_agent"}}{{end}}`
	cmd := startThirdParty(n.t, map[string]string{"in": template},
		"consul-template", "-consul-addr="+n.listener, "-consul-retry-attempts=0", "-consul-retry-max-backoff=1s", "-template=in:out")
	rendered := func() string {
		out, _ := os.ReadFile(filepath.Join(cmd.Dir, "out")) // it is missing at first
		return string(out)
	}
	n.expect("^1 2 a,b, 2$", rendered)
	n.apply("app/", "a=1")
	n.expect("^1 none a, 1$", rendered)

	n.terminate("n1")
	n.apply("app/", "a=3\nc=4")
	_, err := testnet.Restart(n.t.Context(), n.o, "n1")
	require.NoError(n.t, err)
	n.expect("^3 none a,c, 2$", rendered)
}

func useTraefikKV(n consulNet) {
	addr := reserveAddress(n.t)
	routeTo := func(port string) {
		n.apply("traefik/http/", fmt.Sprintf(`{"routers/web": {"rule": "Path(\"/shop\")", "service": "web"},
			"services/web/loadbalancer/servers/0/url": "http://127.0.0.1:%s"}`, port))
		n.expect("^"+port+"$", func() string { return bodyOf("http://" + addr + "/shop") })
	}
	startThirdParty(n.t, nil, "traefik", "--global.checknewversion=false", "--global.sendanonymoususage=false",
		"--entrypoints.web.address="+addr, "--providers.providersthrottleduration=100ms", "--providers.consul.endpoints="+n.listener)
	routeTo(portServer(n.t))
	routeTo(portServer(n.t))
}

func useNPMConsul(n consulNet) {
	if n.runClient("node", "-e", `require("consul")`) != "" {
		need.Missing(n.t, "npm's package consul is not on the NODE_PATH")
	}
	n.apply("app/", "js=1")
	n.expect("^1$", func() string { return bodyOf("http://" + n.listener + "/v1/kv/app/js?raw") })
	require.Equal(n.t, "1 [ 'app/js' ] undefined\n3 critical\n[ 'js:1' ]\n[]\n501\n", n.runClient("node", "-e", `
		const [host, port] = process.env.CONSUL_HTTP_ADDR.split(":");
		const consul = new (require("consul"))({ host, port });
		const healthy = async () => (await consul.health.service({ service: "js", passing: true })).map((e) => e.Service.ID);
		(async () => {
			console.log((await consul.kv.get("app/js")).Value, await consul.kv.keys("app/"), await consul.kv.get("app/none"));
			await consul.agent.service.register({ name: "js", id: "js:1", port: 81, check: { ttl: "1h", deregistercriticalserviceafter: "1m" } });
			console.log(String((await consul.agent.members()).length), (await consul.agent.checks())["service:js:1"].Status);
			await consul.agent.check.pass("service:js:1");
			console.log(await healthy());
			await consul.agent.service.deregister("js:1");
			console.log(await healthy());
			await consul.kv.set("app/js", "2").catch((e) => console.log(String(e.response.statusCode)));
		})();`))
}
