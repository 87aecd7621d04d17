// This file converts nodes and instances to Consul's JSON documents, whose field names are those of the structs.

package consul

import (
	"cmp"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// The states of a check.
const anyState, passing, warning, critical = "any", "passing", "warning", "critical"

// stateOf returns the worst state among the checks of an instance and its node.
func stateOf(in *service.Instance) string {
	switch {
	case !in.Healthy():
		return critical
	case in.Warning:
		return warning
	}
	return passing
}

// livenessID is the ID of the check that reports whether a node is up.
const livenessID = "serfHealth"

// indexes are both the index of an instance's last change. They are 0 for a node.
type indexes struct{ CreateIndex, ModifyIndex uint64 }

type location struct {
	ID, Node, Address, Datacenter string
	TaggedAddresses               map[string]string
}

type node struct {
	location
	Meta map[string]string
	indexes
}

type instance struct {
	ID, Service, Address string
	Port                 int
	Tags                 []string
	Meta                 map[string]string
	Weights              weights
	TaggedAddresses      taggedAddresses `json:",omitempty"`
	EnableTagOverride    bool
	indexes
}

type check struct {
	Node, CheckID, Name, Status, Notes, Output, Type string
	ServiceID, ServiceName                           string
	ServiceTags                                      []string
	Definition                                       struct{}
	indexes
}

type healthEntry struct {
	Node    node
	Service instance
	Checks  []check
}

type catalogEntry struct {
	location
	NodeMeta, ServiceMeta                               map[string]string
	ServiceKind, ServiceID, ServiceName, ServiceAddress string
	ServicePort                                         int
	ServiceTags                                         []string
	ServiceWeights                                      weights
	ServiceTaggedAddresses                              taggedAddresses `json:",omitempty"`
	ServiceEnableTagOverride                            bool
	indexes
}

// nameOf returns a node's name if that is plain and refers to this node, and otherwise its peer id. Clients rely on both properties:
// Traefik merges the instances of nodes with equal names, and templates copy names into configuration files without quoting.
func (v view) nameOf(n *service.Node) string {
	const alphanumeric = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	plain := strings.IndexAny(n.Name, alphanumeric) == 0 && strings.Trim(n.Name, alphanumeric+"-_.") == ""
	if named := v.catalog.Node(n.Name); plain && named != nil && named.ID == n.ID {
		return n.Name
	}
	return n.ID
}

func (v view) nodeOf(n *service.Node) node {
	l := location{ID: n.ID, Node: v.nameOf(n), Datacenter: v.datacenter, TaggedAddresses: map[string]string{}}
	for _, ip := range slices.Backward(n.Addrs) { // the best address overwrites the others
		tags := []string{"lan", "wan", "lan_ipv4", "wan_ipv4"}
		if ip.Is6() {
			tags = []string{"lan", "wan", "lan_ipv6", "wan_ipv6"}
		}
		l.Address = ip.String()
		for _, tag := range tags {
			l.TaggedAddresses[tag] = l.Address
		}
	}
	return node{location: l, Meta: mapOf(n.Tags)}
}

func instanceOf(in *service.Instance) instance {
	return instance{
		ID: idOf(&in.Entry), Service: serviceNameOf(&in.Entry), Address: in.Address, Port: in.Port,
		Tags: listOf(in.Tags), Meta: metaOf(&in.Entry),
		Weights: weightsOf(&in.Entry), TaggedAddresses: stored(&in.Entry, metaAddresses, taggedAddresses{}),
		indexes: indexes{in.Index, in.Index},
	}
}

func (v view) healthEntryOf(in *service.Instance) healthEntry {
	return healthEntry{v.nodeOf(in.Node), instanceOf(in), append([]check{v.livenessOf(in.Node)}, v.checksOf(in)...)}
}

func (v view) catalogEntryOf(in *service.Instance) catalogEntry {
	n, s := v.nodeOf(in.Node), instanceOf(in)
	return catalogEntry{
		location: n.location, NodeMeta: n.Meta, ServiceID: s.ID, ServiceName: s.Service, ServiceAddress: s.Address, ServicePort: s.Port,
		ServiceTags: s.Tags, ServiceMeta: s.Meta, ServiceWeights: s.Weights, indexes: s.indexes,
		ServiceTaggedAddresses: s.TaggedAddresses,
	}
}

func (v view) livenessOf(n *service.Node) check {
	c := check{Node: v.nameOf(n), CheckID: livenessID, Name: "Serf Health Status", Status: passing, Output: "the node is up", ServiceTags: []string{}}
	if !n.Up() {
		c.Status, c.Output = critical, "the node is "+n.Status
	} else if n.Stale() {
		c.Output = "stale: the answering node is cut off from this node"
	} else if n.Restarting {
		c.Output = "the node is restarting"
	}
	return c
}

// checksOf returns an instance's own checks. There is one even if none is configured: Traefik watches only the names of services and the
// list of checks, and would otherwise miss a new or changed instance.
func (v view) checksOf(in *service.Instance) (all []check) {
	name, checks := serviceNameOf(&in.Entry), checksIn(&in.Entry)
	c := check{
		Node: v.nameOf(in.Node), Name: "Service '" + name + "' check",
		ServiceID: idOf(&in.Entry), ServiceName: name, ServiceTags: listOf(in.Tags),
		indexes: indexes{in.Index, in.Index},
	}
	if in.Failing && !slices.ContainsFunc(checks, func(c namedCheck) bool { return c.Failing }) {
		checks[0].Failing, checks[0].Output = in.Failing, in.Output // the instance may lack an address
	}
	for _, own := range checks {
		c.CheckID, c.Type, c.Status, c.Output = own.id, own.Check, passing, own.Output
		if c.Type == "command" {
			c.Type = "script"
		}
		if own.Failing {
			c.Status, c.Output = critical, cmp.Or(own.Meta[metaRefused], own.Output)
		} else if own.Warning {
			c.Status = warning
		}
		all = append(all, c)
	}
	if in.Maintenance {
		c.CheckID, c.Name, c.Type = "_service_maintenance:"+c.ServiceID, "Service Maintenance Mode", "maintenance"
		c.Status, c.Notes, c.Output = critical, in.Reason, ""
		all = append(all, c)
	}
	return all
}

// listOf returns all, which then encodes as [] if it is nil.
func listOf[T any](all []T) []T {
	if all == nil {
		return []T{}
	}
	return all
}

// mapOf returns m, which then encodes as {} if it is nil.
func mapOf(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}
