package sim

// This file checks what the readers of every node see against the writes of a history. It knows nothing of pins,
// adoption or tombstones. The only losses that it accepts are the exceptions of docs/guarantees.md.

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// violationKind is what stays the same while a failing history is shrunk.
type violationKind string

const (
	valueLost       violationKind = "lost"
	valueRevived    violationKind = "revived"
	readersDisagree violationKind = "readers-disagree"
	falseNoSpace    violationKind = "false-no-space"
	settledLost     violationKind = "lost-after-settling"
	settledRevived  violationKind = "revived-after-settling"
	settledDisagree violationKind = "disagree-after-settling"
)

// write is one change of one key by a client.
type write struct {
	key, value  string // value is "" for a delete, and otherwise unique
	node        *node
	clock       wire.Clock
	at, expires time.Duration
	replaces    writeSet // the writes that its node had seen
	// exception names the exception of docs/guarantees.md by which the write may be lost.
	exception string
}

func (w *write) String() string {
	if w == nil {
		return "nothing"
	}
	return fmt.Sprintf("%s (n%d, clock %d)", cmp.Or(w.value, "a delete"), w.node.index, w.clock)
}

// writeSet is never changed, so that snapshots can share it.
type writeSet map[*write]bool

func (s writeSet) with(w *write, others writeSet) writeSet {
	all := writeSet{}
	maps.Copy(all, s)
	maps.Copy(all, others)
	if w != nil {
		all[w] = true
	}
	return all
}

// reading is what one node has shown of one key.
type reading struct {
	value  *write   // nil if the key is absent
	past   writeSet // deletes, and values that it has seen deleted or overwritten
	asCopy bool     // the value first arrived as an adopted copy
}

type readings map[string]reading

type checker struct {
	s            *Sim
	writes       map[string][]*write
	byValue      map[string]*write
	memory, disk map[*node]readings
	dirty        map[*node]bool
	checked      map[*process]uint64 // the sum of its copies when it was last read in full
	// forgotten holds the writes that an exception lets return: a later tombstone was dropped for lack of space,
	// or their author was revoked and then admitted again.
	forgotten writeSet
	log       []logLine

	smallQuota bool
	failedKind violationKind // "" unless the checker found the first violation
	failedKey  string
}

type logLine struct{ key, text string }

func newChecker(s *Sim, smallQuota bool) *checker {
	c := &checker{
		s: s, smallQuota: smallQuota, writes: map[string][]*write{}, byValue: map[string]*write{},
		memory: map[*node]readings{}, disk: map[*node]readings{},
		dirty: map[*node]bool{}, checked: map[*process]uint64{}, forgotten: writeSet{},
	}
	s.watcher = c
	return c
}

// note adds a line to the log. A failure prints the lines about its key, and those without a key.
func (c *checker) note(key, format string, args ...any) {
	if c.s.violation != nil {
		return
	}
	c.log = append(c.log, logLine{key, fmt.Sprintf("%9.3f  ", c.s.Now().Seconds()) + fmt.Sprintf(format, args...)})
}

// logOf returns the last lines about key.
func (c *checker) logOf(key string) (lines []string) {
	for _, l := range c.log {
		if l.key == "" || l.key == key {
			lines = append(lines, l.text)
		}
	}
	return lines[max(0, len(lines)-*historyLines):]
}

func (c *checker) fail(kind violationKind, key, format string, args ...any) {
	if c.s.violation != nil {
		return
	}
	c.failedKind, c.failedKey = kind, key
	lines := c.logOf(key)
	for _, n := range c.s.nodes {
		if n.proc != nil && holdsMain(n) {
			lines = append(lines, fmt.Sprintf("n%d holds%s", n.index, c.describe(mainStateOf(n.proc), key)))
		}
	}
	c.s.fail("%s: %s\n%s", key, fmt.Sprintf(format, args...), strings.Join(lines, "\n"))
}

func (c *checker) describe(state *gossipstate.State, key string) (text string) {
	for _, n := range c.s.nodes {
		if r := state.GetOwned(n.id, key); r.Entry != nil {
			text += " " + c.describeRecord(r)
		}
	}
	return text + "; shows " + c.describeRecord(state.Get(key))
}

func (c *checker) describeRecord(r gossipstate.Record) string {
	if r.Entry == nil {
		return "nothing"
	}
	value := cmp.Or(string(r.Entry.Value), "tombstone")
	if r.Withdrawn() {
		value = "withdrawal"
	}
	return fmt.Sprintf("n%d:%s@%d/n%d", c.s.byID[r.Owner].index, value, r.Entry.Clock, c.s.byID[r.Author()].index)
}

// write makes a client's write on p, and returns nil if the node refuses it.
func (c *checker) write(p *process, mutations ...gossipstate.Mutation) (made []*write) {
	err := commitObserved(p, mutations, func(entries []wire.Entry) {
		for _, m := range mutations {
			made = append(made, c.record(p.node, m, entries))
		}
	})
	if err != nil {
		return nil
	}
	c.disk[p.node] = maps.Clone(c.disk[p.node]) // a node stores its own writes at once
	for _, w := range made {
		c.disk[p.node][w.key] = c.memory[p.node][w.key]
	}
	return made
}

// record adds the write m, which n has signed as one of entries.
func (c *checker) record(n *node, m gossipstate.Mutation, entries []wire.Entry) *write {
	seen := c.memory[n][m.Key]
	w := &write{key: m.Key, value: string(m.Value), node: n, at: c.s.Now(), replaces: seen.past.with(seen.value, nil)}
	if i := slices.IndexFunc(entries, func(e wire.Entry) bool { return e.Key == m.Key }); i >= 0 {
		w.clock = entries[i].Clock
	}
	if m.Expires != 0 {
		w.expires = time.UnixMilli(int64(m.Expires)).Sub(epoch)
	}
	c.writes[m.Key] = append(c.writes[m.Key], w)
	c.byValue[w.value] = w
	c.note(m.Key, "write %s, expiry %.0f", w, w.expires.Seconds())
	return w
}

func (c *checker) hasKey(n *node, key string) bool { return c.memory[n][key].value != nil }

func (c *checker) started(p *process) {
	c.memory[p.node] = readings{}
	maps.Copy(c.memory[p.node], c.disk[p.node])
	c.checked[p], c.dirty[p.node] = 0, true
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		state := mainStateOf(p)
		c.shows(p, key, state.Visible(state.Get(key)))
	}
	c.flushed(p)
}

func (c *checker) flushed(p *process) {
	if _, loaded := c.checked[p]; loaded && c.dirty[p.node] {
		c.disk[p.node], c.dirty[p.node] = maps.Clone(c.memory[p.node]), false
	}
}

// changed checks each event that a watcher gets.
func (c *checker) changed(p *process, events []gossipstate.Event) {
	if _, loaded := c.checked[p]; !loaded {
		return
	}
	c.checked[p] = 0
	list := accessListOf(p)
	for _, e := range events {
		switch was := c.memory[p.node][e.Key]; {
		case e.Kind == gossipstate.EventLost, c.writes[e.Key] == nil:
		case e.Kind == gossipstate.EventDelete && was.asCopy && list != nil && list.Distrusted(e.Old.Owner):
			c.note(e.Key, "  n%d cannot verify the copy of a revoked keeper", p.node.index)
			c.memory[p.node][e.Key], c.dirty[p.node] = reading{past: was.past}, true
		case e.Kind == gossipstate.EventDelete && isRevoked(list, e.Old.Author()):
			// The list that admits the author again may not have reached this node.
			c.note(e.Key, "  n%d drops the value of a revoked author", p.node.index)
			c.memory[p.node][e.Key], c.dirty[p.node] = reading{past: was.past}, true
		default:
			c.shows(p, e.Key, e.New)
		}
	}
}

func isRevoked(list *gossipstate.Access, owner wire.ID) bool {
	return list != nil && list.Distrusted(owner) && !list.Member(owner)
}

// stepped checks that gets and lists agree with the events.
func (c *checker) stepped(p *process) {
	state := mainStateOf(p)
	if c.checked[p] == checksumOf(p)+1 {
		return
	}
	c.checked[p] = checksumOf(p) + 1
	listed := map[string]gossipstate.Record{}
	for r := range state.Scan("", "") {
		listed[r.Entry.Key] = r
	}
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		r := state.Get(key)
		if watched := c.memory[p.node][key].value; c.valueOf(state.Visible(r)) != watched || listed[key] != r {
			c.fail(readersDisagree, key, "on n%d a watch shows %s, a get %s, and a list %s",
				p.node.index, watched, c.describeRecord(r), c.describeRecord(listed[key]))
		}
	}
}

func (c *checker) valueOf(r gossipstate.Record) *write {
	if !r.Live() {
		return nil
	}
	return c.byValue[string(r.Entry.Value)]
}

func (c *checker) decided(p *process, ready *lifetime.Ready) {
	for _, gone := range ready.Gone {
		c.note("", "  n%d drops n%d", p.node.index, c.s.byID[gone.Owner].index)
	}
	for _, o := range ready.Overrides {
		if o.Reason == lifetime.NoSpace && !c.smallQuota {
			c.fail(falseNoSpace, o.Keys[0], "n%d reports a lack of space", p.node.index)
		}
		for _, key := range o.Keys {
			c.note(key, "  n%d reports %s", p.node.index, o.Reason)
			for _, w := range c.writes[key] {
				if o.Reason == lifetime.NoSpace {
					c.forgotten[w] = true
				}
			}
		}
	}
}

func (c *checker) commits(p *process, commit *lifetime.Commit) {
	for _, m := range commit.Mutations {
		if c.writes[m.Key] != nil {
			c.note(m.Key, "  n%d commits %q at clock %d, to %s", p.node.index, m.Value, m.Clock, commit.Purpose)
		}
		for _, n := range c.s.nodes {
			if m.Key == lifetime.HandoverPrefix+hex.EncodeToString(n.id[:]) && !m.Delete {
				c.note("", "  n%d publishes a handover of n%d, flags %d", p.node.index, n.index, m.Value[0])
			}
		}
	}
}

// shows checks that p may now show r for key.
func (c *checker) shows(p *process, key string, r gossipstate.Record) {
	was, now := c.memory[p.node][key], c.valueOf(r)
	if now == was.value {
		return
	}
	c.note(key, "  n%d shows %s", p.node.index, c.describeRecord(r))
	next := reading{now, was.past, r.Live() && r.Author() != r.Owner}
	switch {
	case now == nil && c.mayEnd(was.value):
		next.past = c.pastAfterDelete(was, r)
	case now == nil:
		c.fail(valueLost, key, "n%d has lost %s", p.node.index, was.value)
	case was.past[now] && !c.mayReturn(now, was):
		c.fail(valueRevived, key, "n%d shows %s again", p.node.index, now)
	default:
		next.past = was.past.with(nil, now.replaces)
		delete(next.past, now)
	}
	c.memory[p.node][key], c.dirty[p.node] = next, true
}

// pastAfterDelete adds to a node's past the value that has gone, and the delete that r stands for.
func (c *checker) pastAfterDelete(was reading, r gossipstate.Record) writeSet {
	past := was.past.with(was.value, nil)
	for _, w := range c.writes[was.value.key] {
		if r.Entry != nil && w.value == "" && w.node.id == r.Author() && uint64(epoch.Add(w.at).UnixMilli()) == r.Entry.Written {
			past = past.with(w, w.replaces)
		}
	}
	return past
}

func (c *checker) hasExpired(w *write) bool { return w.expires != 0 && w.expires <= c.s.Now() }

// mayBeat reports whether w is v, replaces it, or is concurrent and can win.
func (c *checker) mayBeat(w, v *write) bool {
	switch {
	case w == v, w.replaces[v]:
		return true
	case v.replaces[w]:
		return c.forgotten[w]
	case hasLostADisk(w.node): // recovery raises the clocks of its writes
		return true
	}
	return w.clock >= v.clock
}

// mayEnd reports whether a key with the value v may become absent.
func (c *checker) mayEnd(v *write) bool {
	if v.value == "" || c.hasExpired(v) || v.exception != "" {
		return true
	}
	seen := writeSet{v: true}
	for queue := []*write{v}; len(queue) > 0; queue = queue[1:] {
		for _, w := range c.writes[v.key] {
			if seen[w] || !c.mayBeat(w, queue[0]) {
				continue
			}
			if w.value == "" || c.hasExpired(w) || w.exception != "" {
				return true
			}
			seen[w], queue = true, append(queue, w)
		}
	}
	return false
}

// mayReturn reports whether a node may show v although it has seen it replaced.
func (c *checker) mayReturn(v *write, was reading) bool {
	if c.forgotten[v] {
		return true
	}
	excepted := v.exception != "" || c.hasExpired(v) // readers hide an expired value only while its owner is gone
	for _, w := range c.writes[v.key] {
		seen := w == was.value || was.past[w]
		switch {
		case w.exception != "" && c.mayBeat(w, v):
			excepted = true
		case seen && w.replaces[v]:
			return false
		}
	}
	return excepted
}

// except marks the writes for which match is true.
func (c *checker) except(exception string, match func(*write) bool) {
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		for _, w := range c.writes[key] {
			if w.exception == "" && match(w) {
				w.exception = exception
				c.note(key, "  %s: %s", exception, w)
			}
		}
	}
}

// isStored reports whether one of nodes has w on its disk, or a write that replaces it and is no exception.
func (c *checker) isStored(w *write, nodes []*node) bool {
	return slices.ContainsFunc(nodes, func(n *node) bool {
		r := c.disk[n][w.key]
		return r.value == w || r.past[w]
	})
}

// checkSettled checks the holders after all faults have ended: they agree on a write that no other has replaced.
func (c *checker) checkSettled(holders []*node) {
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		atRisk := slices.ContainsFunc(holders, func(n *node) bool { return slices.Contains(keysAtRiskOn(n.proc), key) })
		final := c.memory[holders[0]][key].value
		for _, n := range holders {
			if other := c.memory[n][key].value; other != final && !atRisk {
				c.fail(settledDisagree, key, "in the end n%d shows %s, and n%d %s",
					holders[0].index, final, n.index, other)
			}
		}
		for _, w := range c.writes[key] {
			switch {
			case w.exception != "", atRisk:
			case final == nil && !c.mayEnd(w):
				c.fail(settledLost, key, "in the end %s is lost", w)
			case w.replaces[final] && !c.forgotten[final]:
				c.fail(settledRevived, key, "in the end %s is back, which %s had replaced", final, w)
			}
		}
	}
}
