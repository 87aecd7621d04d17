package bootstrap

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
)

// resolution is what one attempt knows of one given address.
type resolution struct {
	given ma.Multiaddr
	text  string         // given with /p2p/, as State names it
	addrs []ma.Multiaddr // to dial, without names and /p2p/
	err   error          // why there are none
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

// lookUp replaces a name at the start of addr by what it stands for: nothing when no record leads to id.
func lookUp(ctx context.Context, names network.MultiaddrDNSResolver, id peer.ID, addr ma.Multiaddr) ([]ma.Multiaddr, error) {
	addrs := []ma.Multiaddr{addr}
	if startsWith(addr, ma.P_DNSADDR) {
		var err error
		if addrs, err = names.ResolveDNSAddr(ctx, id, addr, dnsaddrDepth, maxResolved); err != nil {
			return nil, err
		}
	}
	var out []ma.Multiaddr
	var faults []error
	for _, a := range addrs {
		next := []ma.Multiaddr{a}
		if startsWith(a, ma.P_DNS, ma.P_DNS4, ma.P_DNS6) {
			var err error
			if next, err = names.ResolveDNSComponent(ctx, a, maxResolved); err != nil {
				faults = append(faults, err)
				continue
			}
		}
		for _, n := range next {
			if transport, last := peer.SplitAddr(n); last == id {
				n = transport
			}
			if n != nil && len(out) < maxResolved {
				out = append(out, n)
			}
		}
	}
	if len(out) == 0 {
		return nil, errors.Join(faults...)
	}
	return out, nil
}

// dialable returns all addresses to dial, without repetitions.
func (rs resolutions) dialable() []ma.Multiaddr {
	var out []ma.Multiaddr
	for _, r := range rs {
		out = append(out, r.addrs...)
	}
	return ma.Unique(out)
}

// explain returns the reason why each given address failed, and the overall result. err is the error from Connect.
// Addresses that it does not mention were still waiting for an answer, or failed with the dial as a whole.
func (rs resolutions) explain(err error, waited time.Duration) (worst result, reasons map[string]string) {
	causes := make(map[string]error)
	var dial *swarm.DialError
	if errors.As(err, &dial) {
		for _, te := range dial.DialErrors {
			causes[string(te.Address.Bytes())] = te.Cause
		}
		if dial.Cause != nil {
			err = dial.Cause // without the errors of the other addresses
		}
	}
	reasons = make(map[string]string, len(rs))
	for _, r := range rs {
		f := r.explain(causes, err, waited)
		reasons[r.text] = f.text
		worst = max(worst, f.result)
	}
	return worst, reasons
}

// explain picks the most informative failure among the addresses that one given address resolved to.
func (r resolution) explain(causes map[string]error, whole error, waited time.Duration) failure {
	if r.err != nil {
		return explain(r.given, r.err, waited)
	}
	best := failure{result: -1}
	for _, a := range r.addrs {
		cause, known := causes[string(a.Bytes())]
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
