// This file lists the routes that read the catalog, and computes their results.

package consul

import (
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

// version is the release of Consul whose responses these follow.
const version = "1.7.3"

type route struct {
	path    string
	answer  func(view) any
	filters []string
}

// routes are also listed in docs/internals/consul.md, which a test compares with them.
var routes = []route{
	{"/v1/health/service/{service}", view.healthService, []string{byTag, byNodeMeta, byPassing, byNear}},
	{"/v1/health/checks/{service}", view.healthChecks, []string{byNodeMeta, byNear}},
	{"/v1/health/state/{state}", view.healthState, []string{byNodeMeta, byNear}},
	{"/v1/health/node/{node}", view.healthNode, nil},
	{"/v1/catalog/services", view.catalogServices, []string{byNodeMeta}},
	{"/v1/catalog/service/{service}", view.catalogService, []string{byTag, byNodeMeta, byNear}},
	{"/v1/catalog/nodes", view.catalogNodes, []string{byNodeMeta, byNear}},
	{"/v1/catalog/node/{node}", view.catalogNode, nil},
	{"/v1/catalog/node-services/{node}", view.catalogNodeServices, nil},
	{"/v1/catalog/datacenters", func(v view) any { return []string{v.datacenter} }, nil},
	{coordinatesPath, view.coordinateNodes, nil},
	{"/v1/agent/self", view.agentSelf, nil},
	{"/v1/agent/members", view.agentMembers, []string{"segment"}},
	{"/v1/agent/checks", view.agentChecks, nil},
	{"/v1/agent/services", func(v view) any { return v.servicesOn(v.self()) }, nil},
	{"/v1/agent/service/{id...}", view.agentService, nil},
	{"/v1/agent/health/service/name/{service}", view.agentHealth, []string{"format"}},
	{"/v1/status/leader", func(v view) any { return v.leader() }, nil},
	{"/v1/status/peers", func(v view) any { return []string{v.leader()} }, nil},
}

// need returns what a request for the route reads.
func (r route) need(q query) Need {
	switch {
	case q.service != "":
		return Need{Of: Service, Name: q.service}
	case r.path == "/v1/agent/self", strings.HasPrefix(r.path, "/v1/status/"): // clients ask for these before anything else
		return Need{Of: Nothing}
	}
	return Need{Of: Everything}
}

// view is the catalog as one request sees it. The lists and maps that it returns are never nil, because clients do not expect null.
type view struct {
	catalog *service.Catalog
	query
	datacenter  string
	coordinates map[string]vivaldi.Coordinate // by node ID; only if the request needs them
}

// instances converts the selected instances of the requested service.
func instances[T any](v view, convert func(*service.Instance) T) []T {
	all := []T{}
	nodeOf := func(in *service.Instance) *service.Node { return in.Node }
	for _, in := range nearestFirst(v, v.catalog.Service(v.service).Instances, nodeOf) {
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
	for _, n := range v.nodes() {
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
		for _, in := range s.Instances {
			if name := serviceNameOf(&in.Entry); v.selects(in) {
				all[name] = append(all[name], in.Tags...)
			}
		}
	}
	for name, tags := range all {
		slices.Sort(tags)
		all[name] = listOf(slices.Compact(tags))
	}
	return all
}

func (v view) catalogNodes() any {
	all := []node{}
	for _, n := range v.nodes() {
		all = append(all, v.nodeOf(n))
	}
	return all
}

func (v view) catalogNode() any {
	n := v.catalog.Node(v.node)
	if !v.selectsNode(n) {
		return nil
	}
	return map[string]any{"Node": v.nodeOf(n), "Services": v.servicesOn(n)}
}

func (v view) catalogNodeServices() any {
	n := v.catalog.Node(v.node)
	if !v.selectsNode(n) {
		return map[string]any{"Node": nil, "Services": nil}
	}
	all := []instance{}
	for _, in := range v.catalog.InstancesOn(n.ID) {
		all = append(all, instanceOf(in))
	}
	return map[string]any{"Node": v.nodeOf(n), "Services": all}
}

func (v view) servicesOn(n *service.Node) map[string]instance {
	all := map[string]instance{}
	for _, in := range v.catalog.InstancesOn(n.ID) {
		all[idOf(&in.Entry)] = instanceOf(in)
	}
	return all
}
