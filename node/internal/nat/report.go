// This file reports the reachability of a node.

package nat

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature runs r for a node that started at the given time. If r is nil, it only reports that the reachability is unknown.
func (r *Manager) Feature(started time.Time) feature.Feature {
	f := feature.Feature{
		Report: func(_ context.Context, report *feature.Report) error {
			report.AddProblems(reachProblems(r.Reachability(), time.Since(started))...)
			r.reportRelays(report)
			return nil
		},
		Metrics: func(_ context.Context, m *feature.Metrics) { reachabilityMetrics(m, r.Reachability()) },
	}
	if r != nil {
		f.Run = r.Run
	}
	return f
}

// RelayHint is the fix for a relay that grants no usable reservation.
const RelayHint = "check that the relay runs and is reachable, or name another with --static-relay"

// RelayLimitHint is the fix for a relay that has reached one of its limits.
const RelayLimitHint = "kubo serves 8 nodes behind one IP address: give the others another --static-relay, " +
	"raise the relay's limits, or run --relay-service on a public machine"

// reportRelays reports on the relays that this node uses, and on the one that it runs.
func (r *Manager) reportRelays(report *feature.Report) {
	unusable := func(check, detail, hint string) {
		p := feature.Warn("relay-unusable", detail, hint)
		report.AddProblems(p)
		report.Add(p.Check(check))
	}
	var held, failed []Relay
	for _, relay := range r.Relays() {
		if relay.Err == nil {
			held = append(held, relay)
		} else if !errors.Is(relay.Err, ErrRelayPending) {
			failed = append(failed, relay)
		}
	}
	name := func(r Relay) string { return feature.LabelOf(r.ID, report.Members) }
	if len(failed) > 0 {
		why := func(r Relay) string { return name(r) + ": " + r.Err.Error() }
		hint := RelayHint
		if slices.ContainsFunc(failed, Relay.Limited) {
			hint = RelayLimitHint
		}
		unusable("relay", "no reservation at "+feature.JoinLimited(failed, why), hint)
	} else if len(held) > 0 {
		report.Add(feature.Check{Name: "relay", Status: feature.CheckOK, Detail: "reservation at " + feature.JoinLimited(held, name)})
	}
	if r != nil && r.cfg.RelayService && !r.advertisesWayIn() {
		unusable("relaying", "this node runs a relay, but advertises no address at which other networks reach it",
			"if its port is open or forwarded, name the outside address with --announce-add HOST:PORT; otherwise remove --relay-service")
	}
}

// advertisesWayIn reports whether the host advertises a direct address, which behind a NAT must be public.
func (r *Manager) advertisesWayIn() bool {
	direct := multiaddr.FilterAddrs((*r.host.Load()).Addrs(), addrs.Direct)
	if r.Reachability().Status == Private {
		return slices.ContainsFunc(direct, manet.IsPublicAddr)
	}
	return len(direct) > 0
}

// reachProblems warns if peers cannot connect to this node, directly or through a relay.
func reachProblems(r Reachability, uptime time.Duration) []feature.Problem {
	if r.Status != Private || len(r.Relays)+len(r.Reachable) > 0 || uptime < RelaySettleTime {
		return nil
	}
	return []feature.Problem{feature.Warn("inbound-blocked", "peers cannot connect to this node, and it has no relay reservation",
		"p2pnode netcheck")}
}

func reachabilityMetrics(m *feature.Metrics, r Reachability) {
	for _, status := range []string{Public, Private, "unknown"} {
		is := feature.Bit(cmp.Or(r.Status, "unknown") == status)
		m.Gauge("p2pnode_reachability", "1 for this node's current reachability status, 0 for the others.", is, "status", status)
	}
	m.Gauge("p2pnode_relay_places", "Relay reservations held by this node.", float64(len(r.Relays)), "", "")
}
