// This file turns a query into a response: the header, EDNS, errors and truncation.

package nameserver

import (
	"context"

	"github.com/miekg/dns"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

type transport int

const (
	overUDP transport = iota
	overTCP
)

// Sizes in bytes.
const (
	headerSize    = 12
	minRecordSize = 16   // an A record with a compressed name
	maxUDPSize    = 1232 // IPv6's minimum MTU without the headers, so that no response is fragmented
)

// respond returns the response to a packet, in buf if it fits. It returns nil if the packet is not a query.
func (z *zone) respond(packet, buf []byte, via transport) []byte {
	var query, r dns.Msg
	malformed := query.Unpack(packet) != nil
	if len(packet) < headerSize || query.Response {
		return nil
	}
	r.SetReply(&query)
	size, edns := dns.MinMsgSize, query.IsEdns0()
	if edns != nil {
		size = min(max(size, int(edns.UDPSize())), maxUDPSize)
	}
	if via == overTCP {
		size = dns.MaxMsgSize
	}
	var unavailable error
	switch {
	case query.Opcode != dns.OpcodeQuery:
		r.Rcode = dns.RcodeNotImplemented
	case malformed || len(query.Question) != 1 || countOPT(&query) > 1:
		r.Rcode = dns.RcodeFormatError
	case edns != nil && edns.Version() != 0:
		r.Rcode = dns.RcodeBadVers
	default:
		// That many records never fit, so an answer that reaches the limit is marked as truncated.
		unavailable = z.answer(&r, size/minRecordSize)
	}
	if edns != nil {
		opt := r.SetEdns0(maxUDPSize, edns.Do()).IsEdns0()
		if unavailable != nil {
			opt.Option = append(opt.Option, &dns.EDNS0_EDE{InfoCode: dns.ExtendedErrorCodeNotReady, ExtraText: unavailable.Error()})
		}
	}
	truncate(&r, size, via)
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

// truncate drops the records that do not fit. It asks the client to use TCP only if that helps, and not for additional records.
func truncate(r *dns.Msg, size int, via transport) {
	required := len(r.Answer) + len(r.Ns)
	r.Truncate(size)
	r.Truncated = via == overUDP && len(r.Answer)+len(r.Ns) < required
}

func (z *zone) metrics(_ context.Context, m *feature.Metrics) {
	count := func(rcode int) uint64 { return z.responses[rcode].Load() }
	m.Counters("p2pnode_dns_responses_total", "Responses of the DNS listener.", "rcode", feature.Counts{
		"noerror": count(dns.RcodeSuccess), "nxdomain": count(dns.RcodeNameError), "servfail": count(dns.RcodeServerFailure),
		"refused": count(dns.RcodeRefused), "formerr": count(dns.RcodeFormatError), "notimp": count(dns.RcodeNotImplemented),
		"badvers": count(dns.RcodeBadVers),
	})
}
