// This file maps the names of the domain to records.

package nameserver

import (
	"encoding/hex"
	"hash/maphash"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/internal/consul"
)

// The labels directly below the domain.
const serviceLabel, nodeLabel, addrLabel, serverLabel = "service", "node", "addr", "ns"

// maxAliases is the length at which a chain of CNAME records within the domain ends.
const maxAliases = 4

// Reserved reports whether label has a meaning directly below the domain, so that it cannot name the datacenter.
func Reserved(label string) bool {
	return slices.Contains([]string{serviceLabel, nodeLabel, addrLabel, serverLabel}, strings.ToLower(label))
}

// zone answers the queries for a domain. It is safe for concurrent use.
type zone struct {
	domain     string   // in lower case, with the final dot
	labels     []string // of domain
	datacenter string
	ttl        uint32
	catalog    func() (*service.Catalog, error)
	targets    targetCache
	seed       maphash.Seed
	responses  [dns.RcodeBadVers + 1]atomic.Uint64 // by response code
}

func newZone(cfg Config) *zone {
	domain := dns.CanonicalName(cfg.Domain)
	return &zone{
		domain: domain, labels: dns.SplitDomainName(domain), datacenter: strings.ToLower(cfg.Datacenter),
		ttl: uint32(cfg.TTL / time.Second), catalog: cfg.Catalog, targets: newTargetCache(), seed: maphash.MakeSeed(),
	}
}

// answer completes r, which holds the question, with at most limit instances. It returns an extended error, or nil.
func (z *zone) answer(r *dns.Msg, limit int, subset uint64) *dns.EDNS0_EDE {
	q := r.Question[0]
	labels, inDomain := z.relative(q.Name)
	if !inDomain || q.Qclass != dns.ClassINET && q.Qclass != dns.ClassANY || q.Qtype == dns.TypeAXFR || q.Qtype == dns.TypeIXFR {
		r.Rcode = dns.RcodeRefused
		return nil
	}
	catalog, err := z.catalog()
	if err != nil {
		r.Rcode = dns.RcodeServerFailure
		return &dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeNotReady, ExtraText: err.Error()}
	}
	r.Authoritative = true
	l := lookup{zone: z, view: catalog.Shared(), response: r, name: q.Name, qtype: q.Qtype, limit: limit, subset: subset}
	l.resolve(labels)
	if !catalog.StaleSince().IsZero() {
		return &dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeStaleAnswer} // without a text, which would displace records
	}
	return nil
}

// relative returns the labels of name in front of the domain, in lower case, and reports whether name is in the domain.
func (z *zone) relative(name string) ([]string, bool) {
	labels := dns.SplitDomainName(strings.ToLower(name))
	n := len(labels) - len(z.labels)
	if n < 0 || !slices.Equal(labels[n:], z.labels) {
		return nil, false
	}
	for i, label := range labels[:n] {
		labels[i] = unescape(label)
	}
	return labels[:n], true
}

// unescape returns the bytes of a label, which package dns presents with escapes such as \032.
func unescape(label string) string {
	if !strings.Contains(label, `\`) {
		return label
	}
	packed := make([]byte, len(label)+2)
	if _, err := dns.PackDomainName(label+".", packed, 0, nil, false); err != nil {
		return label
	}
	return string(packed[1 : 1+packed[0]])
}

// lookup adds the records of one name and type to a response.
type lookup struct {
	*zone
	view     *service.Catalog
	response *dns.Msg
	name     string // in the client's letter case
	qtype    uint16
	limit    int
	subset   uint64 // see client.subset
}

// resolve adds the records of the name with the given relative labels, or else the SOA record.
func (l *lookup) resolve(labels []string) {
	before := len(l.response.Answer)
	if !l.addRecords(labels) {
		l.response.Rcode = dns.RcodeNameError
	}
	if len(l.response.Answer) == before {
		l.response.Ns = []dns.RR{l.soa(l.domain)}
	}
}

// addRecords reports whether the name exists. A name that only has names below it does, or resolvers would not ask for those.
func (l *lookup) addRecords(labels []string) (exists bool) {
	if len(labels) == 0 {
		l.addApex()
		return true
	}
	if last := len(labels) - 1; labels[last] == l.datacenter {
		if labels = labels[:last]; last == 0 {
			return true
		}
	}
	if labels[len(labels)-1][0] == '_' { // _NAME._TAG may stand directly below the domain, as in Consul
		labels = append(labels, serviceLabel)
	}
	switch front, kind := labels[:len(labels)-1], labels[len(labels)-1]; {
	case len(front) == 0 && kind == serverLabel:
		return l.addNode(l.view.Self())
	case len(front) == 0:
		return Reserved(kind)
	case kind == serviceLabel:
		return len(front) == 1 && strings.HasPrefix(front[0], "_") || l.addService(serviceAndTag(front))
	case kind == nodeLabel:
		name := strings.Join(front, ".")
		return l.addNode(l.view.Node(name)) || l.hasNodeBelow(name)
	case kind == addrLabel && len(front) == 1:
		raw, err := hex.DecodeString(front[0])
		if ip, ok := netip.AddrFromSlice(raw); ok && err == nil {
			l.addAddress(ip)
			return true
		}
	}
	return false
}

// serviceAndTag reads [TAG.]NAME, where TAG may contain dots, and _NAME._TAG, where the tags tcp and udp select all instances.
func serviceAndTag(labels []string) (name, tag string) {
	if len(labels) == 2 && labels[0][0] == '_' && labels[1][0] == '_' && labels[1] != "_" {
		if name, tag = labels[0][1:], labels[1][1:]; tag == "tcp" || tag == "udp" {
			tag = ""
		}
		return name, tag
	}
	last := len(labels) - 1
	return labels[last], strings.Join(labels[:last], ".")
}

func (l *lookup) addApex() {
	if l.wants(dns.TypeSOA) {
		l.add(l.soa(l.name))
	}
	if l.wants(dns.TypeNS) {
		l.add(&dns.NS{Hdr: l.header(l.name, dns.TypeNS), Ns: serverLabel + "." + l.domain})
	}
}

// addNode adds a node's best address of each family. A dead node keeps its name, so that an operator can still reach the machine.
func (l *lookup) addNode(n *service.Node) (exists bool) {
	if n == nil || n.Status == "left" {
		return false
	}
	for _, family := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		if i := slices.IndexFunc(n.Addrs, family); i >= 0 {
			l.addAddress(n.Addrs[i])
		}
	}
	return true
}

func (l *lookup) hasNodeBelow(name string) bool {
	return slices.ContainsFunc(l.view.Nodes(), func(n *service.Node) bool {
		return isBelow(n.Name, name) && n.Status != "left"
	})
}

// isBelow reports whether name consists of further labels in front of parent, in any letter case.
func isBelow(name, parent string) bool {
	dot := len(name) - len(parent) - 1
	return dot > 0 && name[dot] == '.' && strings.EqualFold(name[dot+1:], parent)
}

func (l *lookup) addService(name, tag string) (exists bool) {
	s := l.view.Service(name)
	if len(s.Healthy(tag)) == 0 {
		return slices.ContainsFunc(s.Tags, func(t string) bool { return isBelow(t, tag) && len(s.Healthy(t)) > 0 })
	}
	switch t := l.targets.of(s, tag); {
	case l.qtype == dns.TypeSRV:
		l.addEndpoints(window(t.endpoints, l.subset, l.limit))
	case len(t.ipv4)+len(t.ipv6) == 0 && len(t.endpoints) > 0:
		l.addAlias(dns.Fqdn(t.endpoints[rand.IntN(len(t.endpoints))].Address))
	default:
		for _, family := range [][]netip.Addr{t.ipv4, t.ipv6} {
			if len(family) > 0 && l.wants(addressType(family[0])) {
				for _, ip := range window(family, l.subset, l.limit) {
					l.addAddress(ip)
				}
			}
		}
	}
	return true
}

// addEndpoints adds SRV records, and the addresses of their targets as additional records.
func (l *lookup) addEndpoints(instances []*service.Instance) {
	seen := make(map[string]bool, len(instances))
	for _, in := range instances {
		target := l.target(in)
		header, weight := l.header(l.name, dns.TypeSRV), consul.Weight(&in.Entry)
		l.add(&dns.SRV{Hdr: header, Priority: 1, Weight: weight, Port: uint16(in.Port), Target: target})
		if !seen[target] {
			seen[target] = true
			for _, ip := range in.IPs {
				l.response.Extra = append(l.response.Extra, l.address(target, ip))
			}
		}
	}
}

// target returns a name for an instance's addresses. It is never the node's name, which another member could take to divert the traffic.
func (z *zone) target(in *service.Instance) string {
	switch len(in.IPs) {
	case 0:
		return dns.Fqdn(in.Address)
	case 1:
		return hex.EncodeToString(in.IPs[0].AsSlice()) + "." + addrLabel + "." + z.domain
	}
	return strings.ToLower(in.Node.ID) + "." + nodeLabel + "." + z.domain
}

// addAlias adds a CNAME record, and the records of its target if that is in the domain.
func (l *lookup) addAlias(target string) {
	l.add(&dns.CNAME{Hdr: l.header(l.name, dns.TypeCNAME), Target: target})
	if labels, inDomain := l.relative(target); inDomain && !l.wants(dns.TypeCNAME) && len(l.response.Answer) < maxAliases {
		l.name = target
		l.resolve(labels)
	}
}

func (l *lookup) addAddress(ip netip.Addr) {
	if l.wants(addressType(ip)) {
		l.add(l.address(l.name, ip))
	}
}

func (l *lookup) add(rr dns.RR) { l.response.Answer = append(l.response.Answer, rr) }

func (l *lookup) wants(rrtype uint16) bool { return l.qtype == rrtype || l.qtype == dns.TypeANY }

// soa returns the SOA record. Only its TTLs have an effect, because the zone cannot be transferred.
func (l *lookup) soa(name string) dns.RR {
	return &dns.SOA{
		Hdr: l.header(name, dns.TypeSOA), Ns: serverLabel + "." + l.domain, Mbox: "hostmaster." + l.domain,
		Serial: uint32(l.view.Index()), Refresh: 3600, Retry: 600, Expire: 86400, Minttl: l.ttl,
	}
}

func addressType(ip netip.Addr) uint16 {
	if ip.Is4() {
		return dns.TypeA
	}
	return dns.TypeAAAA
}

func (z *zone) address(name string, ip netip.Addr) dns.RR {
	if ip.Is4() {
		return &dns.A{Hdr: z.header(name, dns.TypeA), A: ip.AsSlice()}
	}
	return &dns.AAAA{Hdr: z.header(name, dns.TypeAAAA), AAAA: ip.AsSlice()}
}

func (z *zone) header(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: z.ttl}
}
