// This file turns a query into a response: the header, EDNS, errors and truncation.

package nameserver

import (
	"context"
	"math/rand/v2"

	"github.com/miekg/dns"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Sizes in bytes.
const (
	headerSize    = 12
	minRecordSize = 16      // an A record with a compressed name
	maxPointer    = 1 << 14 // names beyond this offset cannot be referred to
)

// respond returns the response to a packet, in buf if it fits. It returns nil if the packet is not a query.
func (z *zone) respond(packet, buf []byte, from client) []byte {
	var query, r dns.Msg
	malformed := query.Unpack(packet) != nil
	if len(packet) < headerSize || query.Response {
		return nil
	}
	r.SetReply(&query)
	edns := query.IsEdns0()
	size, retries := from.size(edns), from.retriesOverTCP(edns)
	subset := from.subset(z.seed)
	if retries || from.tcp {
		subset = rand.Uint64()
	}
	var remark *dns.EDNS0_EDE
	switch {
	case query.Opcode != dns.OpcodeQuery:
		r.Rcode = dns.RcodeNotImplemented
	case malformed || len(query.Question) != 1 || countOPT(&query) > 1:
		r.Rcode = dns.RcodeFormatError
	case edns != nil && edns.Version() != 0:
		r.Rcode = dns.RcodeBadVers
	default:
		// That many records never fit, so an answer that reaches the limit is always truncated.
		remark = z.answer(&r, size/minRecordSize, subset)
	}
	if edns != nil {
		opt := r.SetEdns0(safeUDPSize, edns.Do()).IsEdns0()
		if remark != nil {
			opt.Option = append(opt.Option, remark)
		}
	}
	complete := fit(&r, size)
	r.Truncated = retries && !complete
	response, err := r.PackBuffer(buf)
	if err != nil {
		r = *new(dns.Msg).SetRcode(&query, dns.RcodeServerFailure)
		response, _ = r.PackBuffer(buf) // nil if even the question cannot be encoded
	}
	z.responses[r.Rcode].Add(1)
	return response
}

func countOPT(m *dns.Msg) (n int) {
	for _, rr := range m.Extra {
		if rr.Header().Rrtype == dns.TypeOPT {
			n++
		}
	}
	return n
}

// fit drops the records beyond size and shuffles the remaining answers. It reports whether all but additional records fit.
func fit(r *dns.Msg, size int) (complete bool) {
	required := len(r.Answer) + len(r.Ns)
	r.Truncate(size)
	records := r.Answer
	for len(records) > 0 && records[0].Header().Rrtype == dns.TypeCNAME { // a chain keeps its order
		records = records[1:]
	}
	rand.Shuffle(len(records), func(i, j int) { records[i], records[j] = records[j], records[i] })
	if size > maxPointer {
		r.Truncate(size) // the order decides which names can be compressed
	}
	return len(r.Answer)+len(r.Ns) == required
}

func (z *zone) metrics(_ context.Context, m *feature.Metrics) {
	count := func(rcode int) uint64 { return z.responses[rcode].Load() }
	m.Counters("p2pnode_dns_responses_total", "Responses of the DNS listener.", "rcode", feature.Counts{
		"noerror": count(dns.RcodeSuccess), "nxdomain": count(dns.RcodeNameError), "servfail": count(dns.RcodeServerFailure),
		"refused": count(dns.RcodeRefused), "formerr": count(dns.RcodeFormatError), "notimp": count(dns.RcodeNotImplemented),
		"badvers": count(dns.RcodeBadVers),
	})
}
