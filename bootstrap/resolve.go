package bootstrap

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
)

// resolution is the result of resolving one configured address in one connection attempt.
type resolution struct {
	given ma.Multiaddr
	text  string         // given, followed by /p2p/ID, as State reports it
	addrs []ma.Multiaddr // addresses to dial, without DNS names and /p2p/
	err   error          // why addrs is empty
}

// resolutions has one entry for each address of a peer, in order.
type resolutions []resolution

// resolve resolves the names in a peer's addresses concurrently, within half of the time that ctx has left. The other
// half is for dialling the remaining addresses if no DNS server responds. The swarm could resolve the names too, but it
// only logs a failed lookup.
func resolve(ctx context.Context, names network.MultiaddrDNSResolver, info peer.AddrInfo) resolutions {
	if end, limited := ctx.Deadline(); limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	out := make(resolutions, len(info.Addrs))
	var lookUps sync.WaitGroup
	for i, given := range info.Addrs {
		lookUps.Go(func() {
			r := resolution{given: given, text: withPeer(given, info.ID)}
			r.addrs, r.err = lookUp(ctx, names, info.ID, given)
			if r.err == nil && len(r.addrs) == 0 {
				r.err = errNoRecords
			}
			out[i] = r
		})
	}
	lookUps.Wait()
	return out
}

// lookUp resolves the DNS name at the start of addr. It returns no addresses if no record matches id.
func lookUp(ctx context.Context, names network.MultiaddrDNSResolver, id peer.ID, addr ma.Multiaddr) ([]ma.Multiaddr, error) {
	most := maxResolved
	if id == "" {
		most = maxNameAddrs
	}
	addrs := []ma.Multiaddr{addr}
	if startsWith(addr, ma.P_DNSADDR) {
		var err error
		if addrs, err = names.ResolveDNSAddr(ctx, id, addr, dnsaddrDepth, most); err != nil {
			return nil, err
		}
	}
	var out []ma.Multiaddr
	var faults []error
	for _, a := range addrs {
		next := []ma.Multiaddr{a}
		if startsWith(a, ma.P_DNS, ma.P_DNS4, ma.P_DNS6) {
			var err error
			if next, err = names.ResolveDNSComponent(ctx, a, most); err != nil {
				faults = append(faults, err)
				continue
			}
		}
		for _, n := range next {
			if transport, last := peer.SplitAddr(n); last == id {
				n = transport
			}
			if n != nil && len(out) < most {
				out = append(out, n)
			}
		}
	}
	if len(out) == 0 {
		return nil, errors.Join(faults...)
	}
	return out, nil
}

// dialable returns all addresses to dial, without duplicates.
func (rs resolutions) dialable() []ma.Multiaddr {
	var out []ma.Multiaddr
	for _, r := range rs {
		out = append(out, r.addrs...)
	}
	return ma.Unique(out)
}

// dialCauses holds the error of each address that was dialled.
type dialCauses map[string]error

// add records why addr failed. err may be the error of a dial of several addresses.
func (c dialCauses) add(addr ma.Multiaddr, err error) {
	if dial, ok := errors.AsType[*swarm.DialError](err); ok {
		if i := slices.IndexFunc(dial.DialErrors, func(te swarm.TransportError) bool { return te.Address.Equal(addr) }); i >= 0 {
			err = dial.DialErrors[i].Cause
		} else if dial.Cause != nil {
			err = dial.Cause // without the errors of the other addresses
		}
	}
	c[string(addr.Bytes())] = err
}

// explain returns the reason why each given address failed, and the overall result. err is the error from Connect.
// Addresses that it does not mention were still waiting for an answer, or failed with the dial as a whole.
func (rs resolutions) explain(err error, waited time.Duration) (worst result, reasons map[string]string) {
	causes := dialCauses{}
	for _, addr := range rs.dialable() {
		causes.add(addr, err)
	}
	return rs.explainEach(causes, err, waited)
}

// explainEach is explain with the error of each address. err stands in for missing ones.
func (rs resolutions) explainEach(causes dialCauses, err error, waited time.Duration) (worst result, reasons map[string]string) {
	reasons = make(map[string]string, len(rs))
	for _, r := range rs {
		f := r.explain(causes, err, waited)
		reasons[r.text] = f.text
		worst = max(worst, f.result)
	}
	return worst, reasons
}

// explain picks the most informative failure among the addresses that one given address resolved to.
func (r resolution) explain(causes dialCauses, whole error, waited time.Duration) failure {
	if r.err != nil {
		return explain(r.given, r.err, waited)
	}
	best := failure{result: -1}
	for _, a := range r.addrs {
		cause, known := causes[string(a.Bytes())]
		if transport, _ := peer.SplitAddr(a); !known { // from a dnsaddr record with a peer ID
			cause, known = causes[string(transport.Bytes())]
		}
		if !known {
			cause = whole
		}
		if f := explain(a, cause, waited); f.result > best.result {
			best = f
		}
	}
	return best
}

func withPeer(addr ma.Multiaddr, id peer.ID) string {
	if id == "" {
		return addr.String()
	}
	if addr == nil {
		return "/p2p/" + id.String()
	}
	return addr.String() + "/p2p/" + id.String()
}

func startsWith(addr ma.Multiaddr, codes ...int) bool {
	found := false
	ma.ForEach(addr, func(c ma.Component) bool {
		for _, code := range codes {
			found = found || c.Protocol().Code == code
		}
		return false
	})
	return found
}
