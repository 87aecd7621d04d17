package nameserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

var (
	overUDP = client{ip: netip.MustParseAddr("127.0.0.1")}
	overTCP = client{tcp: true}
)

func member(name, status, addrs string, entries ...service.Entry) service.Update {
	n := &service.Node{ID: "ID" + name, Name: name, Status: status, Self: name == "a"}
	for addr := range strings.FieldsSeq(addrs) {
		n.Addrs = append(n.Addrs, netip.MustParseAddr(addr))
	}
	return service.Update{ID: n.ID, Node: n, Entries: entries}
}

func exampleCatalog() *service.Catalog {
	web := service.Entry{Name: "web", ID: "web", Port: 80, DualStack: true}
	return service.NewCatalog(1).With(
		member("a", "alive", "10.0.0.1 10.9.9.9 fd00::1", web,
			service.Entry{Name: "ext", ID: "ext", Port: 1, Address: "db.example"},
			service.Entry{Name: "alias", ID: "alias", Port: 1, Address: "a.node.p2p"},
			service.Entry{Name: "loop", ID: "loop", Port: 1, Address: "loop.service.p2p"},
			service.Entry{Name: "down", ID: "failing", Port: 1, Failing: true},
			service.Entry{Name: "down", ID: "paused", Port: 2, Maintenance: true}),
		member("b.lan", "suspect", "10.0.0.2", web,
			service.Entry{Name: "web", ID: "web2", Port: 81, Tags: []string{"V2", "v2.1", "grün ok"}},
			service.Entry{Name: "web", ID: "duplicate", Port: 80, Address: "10.0.0.2"}),
		member("crashed", "dead", "10.0.0.3", web),
		member("retired", "left", "10.0.0.4", web),
		member("relayed", "alive", "", web),
	)
}

// largeCatalog has n instances with distinct addresses, in the services s0, s1, ... of the given size.
func largeCatalog(n, size int) *service.Catalog {
	var all []service.Update
	for i := range n {
		all = append(all, member(fmt.Sprint("n", i), "alive", fmt.Sprintf("10.1.%d.%d", i/256, i%256),
			service.Entry{Name: fmt.Sprint("s", i/size), ID: "x", Port: 80}))
	}
	return service.NewCatalog(1).With(all...)
}

func configOf(c *service.Catalog) Config {
	return Config{Domain: "p2p", Datacenter: "dc1", Catalog: func() (*service.Catalog, error) { return c, nil }}
}

func question(name string, qtype uint16) *dns.Msg { return new(dns.Msg).SetQuestion(name+".", qtype) }

func pack(t testing.TB, m *dns.Msg) []byte {
	t.Helper()
	packet, err := m.Pack()
	require.NoError(t, err)
	return packet
}

func ask(t *testing.T, z *zone, q *dns.Msg) *dns.Msg {
	t.Helper()
	var r dns.Msg
	require.NoError(t, r.Unpack(z.respond(pack(t, q), nil, overUDP)))
	require.Equal(t, q.Id, r.Id)
	require.False(t, r.RecursionAvailable)
	return &r
}

func values(records []dns.RR) (all []string) {
	for _, rr := range records {
		all = append(all, strings.TrimPrefix(rr.String(), rr.Header().String()))
	}
	return all
}

func TestNamesResolveToHealthyInstances(t *testing.T) {
	const allSRV = "1 1 80 ida.node.p2p.,1 1 80 0a000002.addr.p2p.,1 1 81 0a000002.addr.p2p."
	z := newZone(configOf(exampleCatalog()))
	for query, want := range map[string]string{
		"A web.service.p2p":                 "10.0.0.1,10.0.0.2",
		"A wEb.SERVICE.Dc1.P2p":             "10.0.0.1,10.0.0.2",
		"AAAA web.service.p2p":              "fd00::1",
		"ANY web.service.p2p":               "10.0.0.1,10.0.0.2,fd00::1",
		"SRV web.service.p2p":               allSRV,
		"SRV _web._tcp.service.p2p":         allSRV,
		"SRV _web._udp.p2p":                 allSRV,
		"SRV _web._v2.service.p2p":          "1 1 81 0a000002.addr.p2p.",
		"A v2.web.service.p2p":              "10.0.0.2",
		"A v2.1.web.service.p2p":            "10.0.0.2",
		`A gr\195\188n\ ok.web.service.p2p`: "10.0.0.2",
		"A ext.service.p2p":                 "db.example.",
		"SRV ext.service.p2p":               "1 1 1 db.example.",
		"A alias.service.p2p":               "a.node.p2p.,10.0.0.1",
		"A loop.service.p2p":                strings.Repeat(",loop.service.p2p.", maxAliases)[1:],
		"A a.node.p2p":                      "10.0.0.1",
		"AAAA ida.node.p2p":                 "fd00::1",
		"A b.lan.node.p2p":                  "10.0.0.2",
		"A crashed.node.p2p":                "10.0.0.3",
		"A 0A000002.addr.p2p":               "10.0.0.2",
		"NS p2p":                            "ns.p2p.",
		"A ns.p2p":                          "10.0.0.1",
		"AAAA v2.web.service.p2p":           "NOERROR",
		"MX web.service.p2p":                "NOERROR",
		"A relayed.node.p2p":                "NOERROR",
		"A _tcp.service.p2p":                "NOERROR",
		"A service.p2p":                     "NOERROR",
		"A 1.web.service.p2p":               "NOERROR",
		"A LAN.node.p2p":                    "NOERROR",
		"A an.node.p2p":                     "NXDOMAIN",
		"A 2.1.web.service.p2p":             "NXDOMAIN",
		"A dc1.p2p":                         "NOERROR",
		"A p2p":                             "NOERROR",
		"A down.service.p2p":                "NXDOMAIN",
		"A unknown.service.p2p":             "NXDOMAIN",
		"A v3.web.service.p2p":              "NXDOMAIN",
		"A web.service.dc2.p2p":             "NXDOMAIN",
		`A web\.service.p2p`:                "NXDOMAIN",
		"A retired.node.p2p":                "NXDOMAIN",
		"A 0a000002zz.addr.p2p":             "NXDOMAIN",
	} {
		qtype, name, _ := strings.Cut(query, " ")
		r := ask(t, z, question(name, dns.StringToType[qtype]))
		require.True(t, r.Authoritative, query)
		rcode, negative := dns.StringToRcode[want]
		require.Equal(t, rcode, r.Rcode, query)
		if negative {
			require.Empty(t, r.Answer, query)
			require.Equal(t, "p2p.", r.Ns[0].(*dns.SOA).Hdr.Name, query)
			continue
		}
		require.ElementsMatch(t, strings.Split(want, ","), values(r.Answer), query)
		require.Equal(t, name+".", r.Answer[0].Header().Name)
	}
	require.ElementsMatch(t, []string{"10.0.0.1", "fd00::1", "10.0.0.2"}, values(ask(t, z, question("web.service.p2p", dns.TypeSRV)).Extra))
}

func TestDomainAndTTLAreConfigurable(t *testing.T) {
	cfg := configOf(exampleCatalog())
	cfg.Domain, cfg.TTL = "Fleet.Example.", 5*time.Second
	z := newZone(cfg)
	require.EqualValues(t, 5, ask(t, z, question("web.service.fleet.example", dns.TypeA)).Answer[0].Header().Ttl)
	require.EqualValues(t, 5, ask(t, z, question("fleet.example", dns.TypeSOA)).Answer[0].(*dns.SOA).Minttl)
	require.Equal(t, dns.RcodeRefused, ask(t, z, question("web.service.p2p", dns.TypeA)).Rcode)
}

func TestUnsupportedQueriesGetErrors(t *testing.T) {
	z := newZone(configOf(exampleCatalog()))
	for name, c := range map[string]struct {
		change func(*dns.Msg)
		want   int
	}{
		"other domain":  {func(q *dns.Msg) { q.Question[0].Name = "web.service.notp2p." }, dns.RcodeRefused},
		"root":          {func(q *dns.Msg) { q.Question[0].Name = "." }, dns.RcodeRefused},
		"other class":   {func(q *dns.Msg) { q.Question[0].Qclass = dns.ClassCHAOS }, dns.RcodeRefused},
		"zone transfer": {func(q *dns.Msg) { q.SetAxfr("p2p.") }, dns.RcodeRefused},
		"update":        {func(q *dns.Msg) { q.SetUpdate("p2p.") }, dns.RcodeNotImplemented},
		"no question":   {func(q *dns.Msg) { q.Question = nil }, dns.RcodeFormatError},
		"two OPT":       {func(q *dns.Msg) { q.SetEdns0(512, false).SetEdns0(512, false) }, dns.RcodeFormatError},
		"EDNS 1":        {func(q *dns.Msg) { q.SetEdns0(512, false).IsEdns0().SetVersion(1) }, dns.RcodeBadVers},
	} {
		q := question("web.service.p2p", dns.TypeA)
		c.change(q)
		r := ask(t, z, q)
		require.Equal(t, c.want, r.Rcode, name)
		require.Empty(t, r.Answer, name)
	}
	require.EqualValues(t, 4, z.responses[dns.RcodeRefused].Load())
}

func TestUnavailableCatalogIsServerFailure(t *testing.T) {
	z := newZone(Config{Domain: "p2p", Catalog: func() (*service.Catalog, error) { return nil, errors.New("not synced") }})
	r := ask(t, z, question("web.service.p2p", dns.TypeA).SetEdns0(512, false))
	require.Equal(t, dns.RcodeServerFailure, r.Rcode)
	require.Empty(t, r.Ns, "an SOA would let resolvers cache the absence")
	require.Equal(t, "not synced", r.IsEdns0().Option[0].(*dns.EDNS0_EDE).ExtraText)
}

func TestResponseIsMarkedTruncatedOnlyForClientsThatRetry(t *testing.T) {
	for _, n := range []int{1, 11, 13, 29, 30, 31, 74, 75, 200, 5000} {
		z := newZone(configOf(largeCatalog(n, n)))
		for _, c := range []struct {
			via        client
			edns, size int
			retries    bool
		}{
			{overUDP, 0, 512, true}, {overUDP, 1232, 1232, true}, {overUDP, 100, 512, false}, {overUDP, 512, 512, false},
			{overUDP, 8192, 8192, false}, {overUDP, 65535, maxUDPSize, false}, {overTCP, 512, 65535, false},
			{client{ip: netip.MustParseAddr("10.0.0.7")}, 8192, 8192, false},
			{client{ip: netip.MustParseAddr("11.0.0.7")}, 8192, 1232, false},
		} {
			for _, qtype := range []uint16{dns.TypeA, dns.TypeSRV} {
				q := question("S0.service.p2p", qtype)
				if c.edns > 0 {
					q.SetEdns0(uint16(c.edns), false)
				}
				var r dns.Msg
				packet := z.respond(pack(t, q), nil, c.via)
				require.NoError(t, r.Unpack(packet))
				require.LessOrEqual(t, len(packet), c.size)
				require.True(t, len(r.Answer) == n || len(packet) > c.size-40, "another record would fit")
				require.Equal(t, c.retries && len(r.Answer) < n, r.Truncated)
				require.Equal(t, c.edns > 0, r.IsEdns0() != nil)
				require.Len(t, dns.Dedup(r.Answer, nil), len(r.Answer))
			}
		}
	}
}

func TestSmallClientKeepsItsSubset(t *testing.T) {
	z := newZone(configOf(largeCatalog(100, 100)))
	for _, qtype := range []uint16{dns.TypeA, dns.TypeSRV} {
		q := question("s0.service.p2p", qtype).SetEdns0(512, false)
		require.ElementsMatch(t, values(ask(t, z, q).Answer), values(ask(t, z, q).Answer))
	}
}

func TestEveryInstanceComesFirstSometimes(t *testing.T) {
	for _, n := range []int{3, 70} {
		z, first := newZone(configOf(largeCatalog(n, n))), map[string]bool{}
		for i := 0; i < 100*n && len(first) < n; i++ {
			first[ask(t, z, question("s0.service.p2p", dns.TypeA)).Answer[0].String()] = true
		}
		require.Len(t, first, n)
	}
}

func TestCachedServiceFollowsChanges(t *testing.T) {
	catalog := largeCatalog(20, 20)
	z := newZone(Config{Domain: "p2p", Catalog: func() (*service.Catalog, error) { return catalog, nil }})
	require.Contains(t, values(ask(t, z, question("s0.service.p2p", dns.TypeA)).Answer), "10.1.0.7")
	catalog = catalog.With(member("n7", "dead", "10.1.0.7", service.Entry{Name: "s0", ID: "x", Port: 80}))
	after := values(ask(t, z, question("s0.service.p2p", dns.TypeA)).Answer)
	require.Len(t, after, 19)
	require.NotContains(t, after, "10.1.0.7")
}

// serve runs a server until the test ends, and returns its address.
func serve(t *testing.T, c *service.Catalog) string {
	t.Helper()
	cfg := configOf(c)
	cfg.Listen = fmt.Sprint("127.0.0.1:", porttest.Reserve(t))
	s, err := Listen(cfg)
	require.NoError(t, err)
	done := make(chan error)
	go func() { done <- s.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return cfg.Listen
}

func TestGoResolverGetsAllInstances(t *testing.T) {
	addr := serve(t, largeCatalog(200, 200))
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, addr)
	}}
	_, records, err := resolver.LookupSRV(t.Context(), "s0", "tcp", "service.p2p.")
	require.NoError(t, err)
	require.Len(t, records, 200)
	hosts, err := resolver.LookupHost(t.Context(), records[0].Target)
	require.NoError(t, err)
	require.Len(t, hosts, 1)
	_, err = resolver.LookupHost(t.Context(), "unknown.service.p2p.")
	require.ErrorContains(t, err, "no such host")
}

func TestIdleConnectionsDoNotBlockNewOnes(t *testing.T) {
	addr := serve(t, exampleCatalog())
	var conns []*dns.Conn
	for range maxConns + 1 {
		conn, err := dns.Dial("tcp", addr)
		require.NoError(t, err)
		defer conn.Close()
		conns = append(conns, conn)
	}
	_, err := conns[0].ReadMsg()
	require.ErrorIs(t, err, io.EOF)
	for range 2 {
		r, _, err := (&dns.Client{Timeout: time.Minute}).ExchangeWithConn(question("web.service.p2p", dns.TypeA), conns[maxConns])
		require.NoError(t, err)
		require.Len(t, r.Answer, 2)
	}
}

func TestListenNamesPortInUse(t *testing.T) {
	addr := serve(t, exampleCatalog())
	_, err := Listen(Config{Listen: addr})
	require.ErrorContains(t, err, "dns.listen "+addr)
	require.Equal(t, "port-in-use", err.(*feature.Error).Code)
}

func FuzzRespond(f *testing.F) {
	for _, name := range []string{"web.service.p2p", "_web._tcp.dc1.p2p", `\000.a.node.p2p`, "loop.service.p2p"} {
		packet := pack(f, question(name, dns.TypeSRV).SetEdns0(4096, true))
		f.Add(packet)
		f.Add(packet[:headerSize+2])
	}
	z := newZone(configOf(exampleCatalog()))
	f.Fuzz(func(t *testing.T, packet []byte) {
		if response := z.respond(packet, nil, overUDP); response != nil {
			require.NoError(t, new(dns.Msg).Unpack(response))
			require.LessOrEqual(t, len(response), maxUDPSize)
			require.Nil(t, z.respond(response, nil, overUDP), "two servers would answer each other for ever")
		}
	})
}

// BenchmarkLookup is the time from a UDP query's bytes to those of its response, in catalogs of small services and of one large one.
func BenchmarkLookup(b *testing.B) {
	for _, c := range [][2]int{{1000, 5}, {10000, 5}, {1000, 1000}, {10000, 10000}} {
		b.Run(fmt.Sprintf("instances=%d/service=%d", c[0], c[1]), func(b *testing.B) {
			z, buf := newZone(configOf(largeCatalog(c[0], c[1]))), make([]byte, dns.DefaultMsgSize)
			var queries [][]byte
			for i := range c[0] / c[1] {
				queries = append(queries, pack(b, question(fmt.Sprintf("s%d.service.p2p", i), dns.TypeA)))
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				z.respond(queries[i%len(queries)], buf, overUDP)
			}
			require.EqualValues(b, b.N, z.responses[dns.RcodeSuccess].Load())
		})
	}
}

func TestStaleInstancesResolveWithAnExtendedError(t *testing.T) {
	lost := member("b", "dead", "10.0.0.2", service.Entry{Name: "web", ID: "web", Port: 80})
	lost.Node.StaleSince = time.Now()
	z := newZone(configOf(service.NewCatalog(1).With(lost)))
	r := ask(t, z, question("web.service.p2p", dns.TypeA).SetEdns0(1232, false))
	require.Equal(t, []string{"10.0.0.2"}, values(r.Answer))
	require.Equal(t, []dns.EDNS0{&dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeStaleAnswer}}, r.IsEdns0().Option)
}

func TestSRVRecordsHaveTheWeightOfARegistration(t *testing.T) {
	e := service.Entry{Name: "web", ID: "web", Port: 80, Meta: map[string]string{"consul-weights": `{"Passing":7}`}}
	z := newZone(configOf(service.NewCatalog(1).With(member("a", "alive", "10.0.0.1", e))))
	answer := ask(t, z, question("_web._tcp.p2p", dns.TypeSRV)).Answer
	require.Equal(t, []string{"1 7 80 0a000001.addr.p2p."}, values(answer))
}
