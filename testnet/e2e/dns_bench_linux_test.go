package e2e

// These benchmarks compare the DNS listener with Consul's, if consul is on the PATH.

import (
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/need"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// dnsCluster is a network on loopback. Each node offers the service web at an address of its own.
type dnsCluster struct {
	listeners []string
	kill      func(i int)
}

func p2pnodeDNS(b *testing.B, size int) (c dnsCluster) {
	var configs []string
	for i := range size {
		c.listeners = append(c.listeners, reserveAddress(b))
		configs = append(configs, fmt.Sprintf(`dns = {listen = %q, domain = "consul"}
			service = [{name = "web", port = 80, address = "127.0.1.%d"}]`, c.listeners[i], i))
	}
	n := upEach(b, configs...)
	c.kill = func(i int) { n.signal(fmt.Sprint("n", i+1), syscall.SIGKILL) }
	return c
}

// consulDNS starts three servers, and clients for the remaining nodes.
func consulDNS(b *testing.B, size int, cache bool) (c dnsCluster) {
	need.Programs(b, "consul")
	var agents []*exec.Cmd
	var serf []int
	for i := range size {
		c.listeners, serf = append(c.listeners, reserveAddress(b)), append(serf, porttest.Reserve(b))
		config := fmt.Sprintf(`node_name = "n%d", data_dir = "data", bind_addr = "127.0.0.1", log_level = "warn", disable_update_check = true
			service {name = "web", port = 80, address = "127.0.1.%[1]d"}
			ports {dns = %s, serf_lan = %d, server = %d, http = -1, serf_wan = -1}
			retry_join = ["127.0.0.1:%d"], retry_interval = "1s"
			dns_config {use_cache = %t}
			`, i, portOfAddress(c.listeners[i]), serf[i], porttest.Reserve(b), serf[0], cache)
		if i < 3 {
			config += "server = true, bootstrap_expect = 3, performance {raft_multiplier = 1}"
		}
		agents = append(agents, startThirdParty(b, map[string]string{"agent.hcl": config}, "consul", "agent", "-config-file=agent.hcl"))
	}
	c.kill = func(i int) { require.NoError(b, agents[i].Process.Kill()) }
	return c
}

// await returns when each of the first n nodes has answered with n instances. It asks one node at a time, which keeps the load low and
// makes the time an upper bound.
func (c dnsCluster) await(b *testing.B, n int) {
	query := new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA).SetEdns0(1232, false)
	for _, addr := range c.listeners[:n] {
		require.Eventually(b, func() bool {
			r, err := dns.Exchange(query, addr)
			return err == nil && len(r.Answer) == n
		}, 2*time.Minute, 10*time.Millisecond)
	}
}

// BenchmarkDNSCrash is the time from kill -9 of a node until its instance has left the answers of all others. Each round kills another
// node, so run it with -benchtime 3x.
func BenchmarkDNSCrash(b *testing.B) {
	measure := func(b *testing.B, c dnsCluster) {
		c.await(b, aliveNodes)
		var gone []time.Duration
		for last := aliveNodes - 1; b.Loop(); last-- {
			time.Sleep(3 * time.Second) // the nodes settle, or replace the neighbour that they have lost
			killed := time.Now()
			c.kill(last)
			c.await(b, last)
			gone = append(gone, time.Since(killed))
		}
		b.Log(gone)
		report(b, "gone", gone)
	}
	b.Run("p2pnode", func(b *testing.B) { measure(b, p2pnodeDNS(b, aliveNodes)) })
	b.Run("consul", func(b *testing.B) { measure(b, consulDNS(b, aliveNodes, false)) })
}

// BenchmarkDNSRate is the rate of UDP queries for a service of three instances, with 32 in flight. Consul is asked at a server, which
// answers without a remote call.
func BenchmarkDNSRate(b *testing.B) {
	const instances = 3
	measure := func(b *testing.B, c dnsCluster) {
		c.await(b, instances)
		for _, qtype := range []string{"A", "SRV"} {
			b.Run(qtype, func(b *testing.B) { queryRate(b, c.listeners[0], dns.StringToType[qtype], instances) })
		}
	}
	b.Run("p2pnode", func(b *testing.B) { measure(b, p2pnodeDNS(b, instances)) })
	b.Run("consul", func(b *testing.B) { measure(b, consulDNS(b, instances, false)) })
	b.Run("consul-cached", func(b *testing.B) { measure(b, consulDNS(b, instances, true)) })
}

func queryRate(b *testing.B, addr string, qtype uint16, answers byte) {
	const inFlight, answerCount = 32, 7 // the latter is the offset of that count's low byte
	query, err := new(dns.Msg).SetQuestion("web.service.consul.", qtype).SetEdns0(1232, false).Pack()
	require.NoError(b, err)
	conn, err := net.Dial("udp", addr)
	require.NoError(b, err)
	defer conn.Close()
	require.NoError(b, conn.SetDeadline(time.Now().Add(5*time.Minute)))
	send := func() {
		if _, err := conn.Write(query); err != nil {
			b.Fatal(err)
		}
	}
	for range inFlight {
		send()
	}
	response := make([]byte, dns.DefaultMsgSize)
	for b.Loop() {
		if n, err := conn.Read(response); err != nil || response[answerCount] != answers {
			b.Fatalf("response %x, error %v", response[:n], err)
		}
		send()
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "queries/s")
}
