package nameserver

import (
	"bytes"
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

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

const instances = 100

// startClient runs a program beside a server whose service web has 100 instances, all of which refuse connections. It
// writes config to the file conf, after filling in the ports, and returns the program's address.
func startClient(t *testing.T, config, program string, args ...string) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts " + program)
	}
	need.Programs(t, program)
	t.Parallel()
	own, web := porttest.Reserve(t), porttest.Reserve(t)
	var all []service.Update
	for i := range instances {
		all = append(all, member(fmt.Sprint("n", i), "alive", fmt.Sprint("127.0.1.", i+1),
			service.Entry{Name: "web", ID: "web", Port: web, Tags: []string{"v1.2"}}))
	}
	_, server, _ := strings.Cut(serve(t, service.NewCatalog(1).With(all...)), ":")
	config = strings.NewReplacer("OWN", fmt.Sprint(own), "WEB", fmt.Sprint(web), "DNS", server).Replace(config)

	var output bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = t.TempDir(), &output, &output
	require.NoError(t, os.WriteFile(filepath.Join(cmd.Dir, "conf"), []byte(config), 0o600))
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		if err := cmd.Wait(); t.Failed() {
			t.Logf("%s: %v: %s", program, err, &output)
		}
	})
	return fmt.Sprint("127.0.0.1:", own)
}

func eventually(t *testing.T, check func(*assert.CollectT)) {
	t.Helper()
	require.EventuallyWithT(t, check, time.Minute, 100*time.Millisecond)
}

func get(t require.TestingT, url string) (http.Header, string) {
	r, err := http.Get(url)
	require.NoError(t, err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	require.NoError(t, err)
	return r.Header, string(body)
}

func TestHAProxyGetsAllInstancesOrASubset(t *testing.T) {
	addr := startClient(t, `
global
  maxconn 50
defaults
  mode http
  timeout connect 1s
  timeout client 1m
  timeout server 1m
frontend stats
  bind 127.0.0.1:OWN
  stats uri /
resolvers large
  nameserver node 127.0.0.1:DNS
  accepted_payload_size 8192
resolvers small
  nameserver node 127.0.0.1:DNS
backend a
  server-template s 100 web.service.p2p:WEB resolvers large init-addr none
backend srv
  server-template s 100 _web._tcp.service.p2p resolvers large init-addr none
backend small-a
  server-template s 100 web.service.p2p:WEB resolvers small init-addr none
backend small-srv
  server-template s 100 _web._udp.service.p2p resolvers small init-addr none
`, "haproxy", "-db", "-f", "conf")
	usable := regexp.MustCompile(`(?m)^([\w-]+),s\d+,.*,no check,`)
	eventually(t, func(t *assert.CollectT) {
		_, stats := get(t, "http://"+addr+"/;csv")
		servers := map[string]int{}
		for _, match := range usable.FindAllStringSubmatch(stats, -1) {
			servers[match[1]]++
		}
		require.Equal(t, map[string]int{"a": instances, "srv": instances, "small-a": 29, "small-srv": 12}, servers)
	})
}

func TestNginxTriesAllInstances(t *testing.T) {
	addr := startClient(t, `
daemon off;
master_process off;
pid pid;
events {}
http {
  access_log off;
  client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
  resolver 127.0.0.1:DNS valid=2s;
  server {
    listen 127.0.0.1:OWN;
    location / {
      set $web web.service.p2p;
      proxy_pass http://$web:WEB;
      add_header Tried $upstream_addr always;
    }
  }
}
`, "nginx", "-p", ".", "-c", "conf", "-e", "stderr")
	eventually(t, func(t *assert.CollectT) {
		header, _ := get(t, "http://"+addr)
		require.Len(t, strings.Split(header.Get("Tried"), ", "), instances)
	})
}

// With strict minimisation, Unbound asks label by label and stops at NXDOMAIN.
func TestUnboundResolvesAllInstances(t *testing.T) {
	addr := startClient(t, `
server:
  interface: 127.0.0.1@OWN
  outgoing-interface: 127.0.0.1
  do-ip6: no
  username: ""
  chroot: ""
  directory: ""
  pidfile: ""
  use-syslog: no
  qname-minimisation-strict: yes
  do-not-query-localhost: no
  domain-insecure: p2p
  private-domain: p2p
stub-zone:
  name: p2p
  stub-addr: 127.0.0.1@DNS
forward-zone:
  name: .
  forward-addr: 127.0.0.1@DNS
`, "unbound", "-d", "-c", "conf")
	for _, q := range []*dns.Msg{question("v1.2.web.service.p2p", dns.TypeA), question("_web._tcp.p2p", dns.TypeSRV)} {
		eventually(t, func(t *assert.CollectT) {
			r, _, err := (&dns.Client{Net: "tcp"}).Exchange(q, addr)
			require.NoError(t, err)
			require.Len(t, r.Answer, instances)
		})
	}
}
