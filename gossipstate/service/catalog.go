// This file holds the catalog, an index of all instances and nodes.

package service

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
)

// Catalog is one node's view of all services at one moment. It is immutable and safe for concurrent use. The catalogs of a running
// node return copies, which the caller owns; see Copying.
type Catalog struct {
	index    uint64
	removed  uint64 // the index at which a service last lost its last instance
	services map[string]*Service
	owners   map[string]owner // by node ID
	nodes    []*Node          // sorted by ID
	named    map[string]*Node // by name and by ID, in lower case
	self     *Node
	stale    time.Time
	shared   *Catalog // the receiver of Copying; nil if the methods return this catalog's own memory
}

// Copying returns a catalog like c whose methods return copies. It returns nil for nil.
func (c *Catalog) Copying() *Catalog {
	if c == nil {
		return nil
	}
	copying := *c
	copying.shared = c.Shared()
	return &copying
}

// Shared undoes Copying, for servers that answer many lookups. What the result's methods return must not be modified.
func (c *Catalog) Shared() *Catalog { return cmp.Or(c.shared, c) }

// export returns v, or a copy of it if c comes from Copying.
func (c *Catalog) export[T any](v T) T {
	if c.shared == nil {
		return v
	}
	return deep.Copy(v)
}

type owner struct {
	node      *Node
	instances []*Instance
}

// FirstIndex returns the first index of a process that starts at now. It exceeds those of an earlier process with
// under 10,000 changes a second. Until the year 2286 it is below 10^14, from which Lua prints an exponent.
func FirstIndex(now time.Time) uint64 { return uint64(max(now.UnixMicro()/100, 1)) }

// NewCatalog returns an empty catalog with the given index.
func NewCatalog(index uint64) *Catalog {
	return &Catalog{index: index, removed: index, services: map[string]*Service{}, owners: map[string]owner{}}
}

// Index returns a number that rises with every change. The indexes of different nodes are unrelated.
func (c *Catalog) Index() uint64 { return c.index }

// Service returns the service called name. If no node offers it, the result has no instances.
func (c *Catalog) Service(name string) *Service {
	switch s := c.services[name]; {
	case s == nil:
		return &Service{Name: name, Index: c.removed}
	case c.shared == nil:
		return s
	default:
		return newService(name, deep.Copy(s.Instances), s.Index)
	}
}

// Services returns the services that have instances, sorted by name.
func (c *Catalog) Services() (all []*Service) {
	for _, name := range slices.Sorted(maps.Keys(c.services)) {
		all = append(all, c.Service(name))
	}
	return all
}

// Nodes returns all members, sorted by ID.
func (c *Catalog) Nodes() []*Node { return c.export(c.nodes) }

// Node returns the member with the given ID or name, in any letter case, or nil. Of several with that name it prefers one that is up.
func (c *Catalog) Node(nameOrID string) *Node { return c.export(c.named[charset.Lower(nameOrID)]) }

// Self returns the node whose view this is, or nil if no update has named it.
func (c *Catalog) Self() *Node { return c.export(c.self) }

// StaleSince returns the earliest StaleSince of a stale node, or the zero time if there is none.
func (c *Catalog) StaleSince() time.Time { return c.stale }

// InstancesOn returns the instances of one node, in the order of its Update.
func (c *Catalog) InstancesOn(nodeID string) []*Instance { return c.export(c.owners[nodeID].instances) }

// Update is the state of one node. The catalog keeps its pointers, maps and slices.
type Update struct {
	ID      string
	Node    *Node   // with the same ID; nil removes the node and its instances
	Entries []Entry // with distinct IDs
	// Only, unless it is nil, limits the update to the instances with these distinct IDs: those that Entries lacks are
	// removed. Node is then ignored. The node's last whole update must have been sorted by ID.
	Only []string
}

// With returns the catalog after the updates, which must have distinct IDs. It returns c itself if nothing changes. Services and
// instances that do not change keep their pointers and indexes.
func (c *Catalog) With(updates ...Update) *Catalog {
	c = c.Shared()
	next := *c
	next.index, next.owners = c.index+1, maps.Clone(c.owners)
	d := difference{added: map[string][]*Instance{}, gone: map[*Instance]bool{}}
	for _, u := range updates {
		apply := d.apply
		if u.Only != nil {
			apply = d.applyPart
		}
		if next.owners[u.ID] = apply(c.owners[u.ID], u, next.index); next.owners[u.ID].node == nil {
			delete(next.owners, u.ID)
		}
	}
	if !d.nodes && len(d.added) == 0 {
		return c
	}
	if len(next.owners) < len(c.owners) {
		next.owners = maps.Collect(maps.All(next.owners)) // a clone keeps the capacity of nodes that have gone
	}
	if d.nodes {
		next.indexNodes()
	}
	next.services = maps.Clone(c.services)
	for name, added := range d.added {
		kept := slices.DeleteFunc(slices.Clone(c.Service(name).Instances), func(i *Instance) bool { return d.gone[i] })
		if len(kept)+len(added) > 0 {
			next.services[name] = newService(name, append(kept, added...), next.index)
		} else {
			delete(next.services, name)
			next.removed = next.index
		}
	}
	return &next
}

// difference collects the effects of updates. An instance that changes is both gone and added.
type difference struct {
	added map[string][]*Instance // has a key for every service that changes
	gone  map[*Instance]bool
	nodes bool // a node changes
}

// apply returns the owner that follows old.
func (d *difference) apply(old owner, u Update, index uint64) owner {
	next := owner{node: old.node}
	if !old.node.equal(u.Node) {
		next.node, d.nodes = u.Node, true
	}
	if u.Node == nil {
		u.Entries = nil
	}
	unused := make(map[string]*Instance, len(old.instances))
	for _, i := range old.instances {
		unused[i.ID] = i
	}
	for _, e := range u.Entries {
		e = e.offeredBy(next.node)
		i := unused[e.ID]
		if i != nil && i.Node == next.node && i.equal(&e) {
			delete(unused, e.ID)
		} else {
			i = newInstance(e, next.node, index)
			d.added[e.Name] = append(d.added[e.Name], i)
		}
		next.instances = append(next.instances, i)
	}
	for _, i := range unused {
		if d.gone[i] = true; d.added[i.Name] == nil {
			d.added[i.Name] = []*Instance{}
		}
	}
	return next
}

// applyPart is apply for an update with Only.
func (d *difference) applyPart(old owner, u Update, index uint64) owner {
	all := slices.Clone(old.instances)
	find := func(id string) (int, bool) {
		return slices.BinarySearchFunc(all, id, func(i *Instance, id string) int { return strings.Compare(i.ID, id) })
	}
	part := owner{node: old.node}
	for _, id := range u.Only {
		if at, found := find(id); found {
			part.instances = append(part.instances, all[at])
			all = slices.Delete(all, at, at+1)
		}
	}
	u.Node = old.node
	for _, i := range d.apply(part, u, index).instances {
		at, _ := find(i.ID)
		all = slices.Insert(all, at, i)
	}
	return owner{old.node, all}
}

func (c *Catalog) indexNodes() {
	c.nodes, c.named, c.self = make([]*Node, 0, len(c.owners)), make(map[string]*Node, 2*len(c.owners)), nil
	c.stale = time.Time{}
	for _, id := range slices.Sorted(maps.Keys(c.owners)) {
		n := c.owners[id].node
		if c.nodes = append(c.nodes, n); n.Self {
			c.self = n
		}
		if n.Stale() && (c.stale.IsZero() || n.StaleSince.Before(c.stale)) {
			c.stale = n.StaleSince
		}
		if n.NameTaken {
			continue
		}
		name := charset.Lower(n.Name)
		if other := c.named[name]; name != "" && (other == nil || n.Up() && !other.Up()) {
			c.named[name] = n
		}
	}
	for _, n := range c.nodes { // last, so that no name can hide an ID
		c.named[strings.ToLower(n.ID)] = n
	}
}
