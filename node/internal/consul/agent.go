// This file computes the results of the routes that describe this node.

package consul

import (
	"cmp"
	"net"
	"net/http"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

func (v view) self() *service.Node { return cmp.Or(v.catalog.Self(), &service.Node{}) }

// leader names this node, with port 0 because it has no Raft port. Clients ask for the leader to learn whether the catalog is available.
func (v view) leader() string { return net.JoinHostPort(v.nodeOf(v.self()).Address, "0") }

// serfMember is a node as Serf describes it. Port is 0, because there is no Serf port.
type serfMember struct {
	Name, Addr                            string
	Port, Status                          int
	Tags                                  map[string]string
	ProtocolMin, ProtocolMax, ProtocolCur int
	DelegateMin, DelegateMax, DelegateCur int
}

func (v view) memberOf(n *service.Node) serfMember {
	const alive, left, failed = 1, 3, 4 // in Serf's numbering
	m := serfMember{
		Name: v.nameOf(n), Addr: v.nodeOf(n).Address, Status: alive,
		Tags: map[string]string{"dc": v.datacenter, "id": n.ID, "role": "node", "build": version + ":p2pnode"},
	}
	if !n.Up() && n.Status == "left" {
		m.Status = left
	} else if !n.Up() {
		m.Status = failed
	}
	return m
}

func (v view) agentMembers() any {
	all := []serfMember{}
	for _, n := range v.catalog.Nodes() {
		all = append(all, v.memberOf(n))
	}
	return all
}

func (v view) agentSelf() any {
	n := v.nodeOf(v.self())
	return map[string]any{
		"Config": map[string]any{"Datacenter": n.Datacenter, "NodeName": n.Node, "NodeID": n.ID, "Server": false, "Version": version},
		"Member": v.memberOf(v.self()),
		"Meta":   n.Meta,
		"Stats":  map[string]any{"build": map[string]string{"version": version}, "consul": map[string]string{"server": "false"}},
	}
}

func (v view) agentChecks() any {
	all := map[string]check{}
	for _, in := range v.catalog.InstancesOn(v.self().ID) {
		for _, c := range v.checksOf(in) {
			all[c.CheckID] = c
		}
	}
	return all
}

func (v view) agentService() any {
	if in, found := v.servicesOn(v.self())[v.id]; found {
		return in
	}
	return withStatus{http.StatusNotFound, nil}
}

type agentHealth struct {
	AggregatedStatus string
	Service          instance
	Checks           []check
}

// agentHealth has status 503 if one of this node's instances of the service is critical, and otherwise 429 if one warns. Load
// balancers use that as a check.
func (v view) agentHealth() any {
	all := []agentHealth{}
	for _, in := range v.catalog.Service(v.service).Instances {
		if !in.Node.Self {
			continue
		}
		all = append(all, agentHealth{stateOf(in), instanceOf(in), v.checksOf(in)})
	}
	switch {
	case len(all) == 0:
		return withStatus{http.StatusNotFound, all}
	case slices.ContainsFunc(all, func(h agentHealth) bool { return h.AggregatedStatus == critical }):
		return withStatus{http.StatusServiceUnavailable, all}
	case slices.ContainsFunc(all, func(h agentHealth) bool { return h.AggregatedStatus == warning }):
		return withStatus{http.StatusTooManyRequests, all}
	}
	return all
}
