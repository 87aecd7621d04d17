// This file lists the routes and computes their results.

package consul

import (
	"cmp"
	"net"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// version is the release of Consul whose responses these follow.
const version = "1.7.3"

type route struct {
	path    string
	answer  func(view) any
	filters []string
}

// routes are also listed in docs/consul.md, which a test compares with them.
var routes = []route{
	{"/v1/health/service/{service}", view.healthService, []string{byTag, byNodeMeta, byPassing}},
	{"/v1/health/checks/{service}", view.healthChecks, []string{byNodeMeta}},
	{"/v1/health/state/{state}", view.healthState, []string{byNodeMeta}},
	{"/v1/health/node/{node}", view.healthNode, nil},
	{"/v1/catalog/services", view.catalogServices, []string{byNodeMeta}},
	{"/v1/catalog/service/{service}", view.catalogService, []string{byTag, byNodeMeta}},
	{"/v1/catalog/nodes", view.catalogNodes, []string{byNodeMeta}},
	{"/v1/catalog/node/{node}", view.catalogNode, nil},
	{"/v1/catalog/datacenters", func(v view) any { return []string{v.datacenter} }, nil},
	{"/v1/agent/self", view.agentSelf, nil},
	{"/v1/agent/services", func(v view) any { return v.servicesOn(v.self()) }, nil},
	{"/v1/status/leader", func(v view) any { return v.leader() }, nil},
	{"/v1/status/peers", func(v view) any { return []string{v.leader()} }, nil},
}

// view is the catalog as one request sees it. The lists and maps that it returns are never nil, because clients do not expect null.
type view struct {
	catalog *service.Catalog
	query
	datacenter string
}

// instances converts the selected instances of the requested service.
func instances[T any](v view, convert func(*service.Instance) T) []T {
	all := []T{}
	for _, in := range v.catalog.Service(v.service).Instances {
		if v.selects(in) {
			all = append(all, convert(in))
		}
	}
	return all
}

func (v view) healthService() any { return instances(v, v.healthEntryOf) }

func (v view) catalogService() any { return instances(v, v.catalogEntryOf) }

func (v view) healthChecks() any { return listOf(slices.Concat(instances(v, v.checksOf)...)) }

func (v view) healthNode() any { return listOf(v.checksOn(v.catalog.Node(v.node))) }

func (v view) healthState() any {
	all := []check{}
	for _, n := range v.catalog.Nodes() {
		all = append(all, v.checksOn(n)...)
	}
	return slices.DeleteFunc(all, func(c check) bool { return v.state != anyState && c.Status != v.state })
}

// checksOn returns the checks of a node and of its instances, or nil if the node is not selected.
func (v view) checksOn(n *service.Node) []check {
	if !v.selectsNode(n) {
		return nil
	}
	all := []check{v.livenessOf(n)}
	for _, in := range v.catalog.InstancesOn(n.ID) {
		all = append(all, v.checksOf(in)...)
	}
	return all
}

func (v view) catalogServices() any {
	all := map[string][]string{}
	for _, s := range v.catalog.Services() {
		v.service = s.Name
		if lists := instances(v, func(in *service.Instance) []string { return in.Tags }); len(lists) > 0 {
			tags := slices.Concat(lists...)
			slices.Sort(tags)
			all[s.Name] = listOf(slices.Compact(tags))
		}
	}
	return all
}

func (v view) catalogNodes() any {
	all := []node{}
	for _, n := range v.catalog.Nodes() {
		if v.selectsNode(n) {
			all = append(all, v.nodeOf(n))
		}
	}
	slices.SortFunc(all, func(a, b node) int { return cmp.Compare(a.Node, b.Node) })
	return all
}

func (v view) catalogNode() any {
	n := v.catalog.Node(v.node)
	if !v.selectsNode(n) {
		return nil
	}
	return map[string]any{"Node": v.nodeOf(n), "Services": v.servicesOn(n)}
}

func (v view) servicesOn(n *service.Node) map[string]instance {
	all := map[string]instance{}
	for _, in := range v.catalog.InstancesOn(n.ID) {
		all[in.ID] = instanceOf(in)
	}
	return all
}

func (v view) self() *service.Node { return cmp.Or(v.catalog.Self(), &service.Node{}) }

func (v view) agentSelf() any {
	const alive = 1 // in Serf's numbering
	n := v.nodeOf(v.self())
	return map[string]any{
		"Config": map[string]any{"Datacenter": n.Datacenter, "NodeName": n.Node, "NodeID": n.ID, "Server": false, "Version": version},
		"Member": map[string]any{"Name": n.Node, "Addr": n.Address, "Status": alive, "Tags": map[string]string{"dc": n.Datacenter, "id": n.ID}},
		"Meta":   n.Meta,
	}
}

// leader names this node, with port 0 because it has no Raft port. Clients ask for the leader to learn whether the catalog is available.
func (v view) leader() string { return net.JoinHostPort(v.nodeOf(v.self()).Address, "0") }
