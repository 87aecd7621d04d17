// This file holds the values of a catalog: nodes, instances and services.

package service

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Node is a member of the network.
type Node struct {
	ID     string // its peer id
	Name   string // arbitrary text, and not unique
	Status string // alive, suspect, dead or left
	Self   bool
	Addrs  []netip.Addr // its address, then at most one of the other family; may be empty
	Tags   map[string]string

	NameTaken  bool // its name belongs to another member, so Catalog.Node finds it only by its ID
	Restarting bool // it has left or is dead, but has announced that it will be back shortly
	// StaleSince is when the catalog's node was cut off from it. It is zero unless its instances keep their last status.
	StaleSince time.Time
}

// Stale reports whether StaleSince is set.
func (n *Node) Stale() bool { return !n.StaleSince.IsZero() }

// Up reports whether the node is alive, suspect, restarting or stale.
func (n *Node) Up() bool {
	return n.Status == "alive" || n.Status == "suspect" || n.Restarting || n.Stale()
}

func (n *Node) equal(o *Node) bool {
	if n == nil || o == nil {
		return n == o
	}
	if n.Restarting != o.Restarting || n.NameTaken != o.NameTaken || !n.StaleSince.Equal(o.StaleSince) {
		return false
	}
	return n.Name == o.Name && n.Status == o.Status && n.Self == o.Self && slices.Equal(n.Addrs, o.Addrs) && maps.Equal(n.Tags, o.Tags)
}

// Instance is an entry together with the node that offers it.
type Instance struct {
	Entry
	Node *Node
	// IPs holds Address if that is an IP address, nothing if it is a host name, and otherwise the node's address.
	// With DualStack, the node's address of the other family follows.
	IPs   []netip.Addr
	Index uint64 // of the catalog in which the entry or the node last changed
}

func newInstance(e Entry, n *Node, index uint64) *Instance {
	return &Instance{Entry: e, Node: n, IPs: instanceIPs(e, n), Index: index}
}

// Healthy reports whether clients should use the instance.
func (i *Instance) Healthy() bool { return i.Node.Up() && !i.Maintenance && !i.Failing }

// Status returns the first that applies of dead or left, which describe the node, maintenance, pending, failing and healthy.
func (i *Instance) Status() string {
	switch {
	case !i.Node.Up():
		return i.Node.Status
	case i.Maintenance:
		return "maintenance"
	case i.Pending:
		return "pending"
	case i.Failing:
		return "failing"
	}
	return "healthy"
}

// Host returns Address, or else the node's best IP address. It returns "" if there is neither.
func (i *Instance) Host() string {
	if i.Address == "" && len(i.IPs) > 0 {
		return i.IPs[0].String()
	}
	return i.Address
}

// Service is all instances of one name.
type Service struct {
	Name      string
	Instances []*Instance // healthy or not, sorted by node ID and then by ID
	Tags      []string    // of all instances, sorted
	Index     uint64      // rises with every change of Instances

	healthy map[string][]*Instance // by tag in lower case; all under ""
}

func newService(name string, instances []*Instance, index uint64) *Service {
	slices.SortFunc(instances, func(a, b *Instance) int {
		return cmp.Or(strings.Compare(a.Node.ID, b.Node.ID), strings.Compare(a.ID, b.ID))
	})
	s := &Service{Name: name, Instances: instances, Index: index, healthy: map[string][]*Instance{}}
	tags := map[string]bool{}
	for _, i := range instances {
		s.addIfHealthy("", i)
		for _, tag := range i.Tags {
			tags[tag] = true
			s.addIfHealthy(strings.ToLower(tag), i)
		}
	}
	s.Tags = slices.Sorted(maps.Keys(tags))
	return s
}

func (s *Service) addIfHealthy(tag string, i *Instance) {
	if list := s.healthy[tag]; i.Healthy() && (len(list) == 0 || list[len(list)-1] != i) {
		s.healthy[tag] = append(list, i)
	}
}

// Healthy returns, in constant time, the healthy instances that have tag in any letter case. The tag "" selects all healthy ones.
func (s *Service) Healthy(tag string) []*Instance {
	return slices.Clip(s.healthy[strings.ToLower(tag)])
}
