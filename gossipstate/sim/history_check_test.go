package sim

// This file checks what the readers of every node see against the writes of a history. It knows nothing of pins,
// adoption or tombstones. The only losses that it accepts are the exceptions of docs/guarantees.md.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// violationKind is what stays the same while a failing history is shrunk.
type violationKind string

const (
	valueLost       violationKind = "lost"
	valueRevived    violationKind = "revived"
	readersDisagree violationKind = "readers-disagree"
	settledLost     violationKind = "lost-after-settling"
	settledRevived  violationKind = "revived-after-settling"
	settledDisagree violationKind = "disagree-after-settling"
)

// write is one change of one key by a client.
type write struct {
	key, value  string // value is "" for a delete, and otherwise unique
	node        *node
	clock       wire.Clock
	at, expires time.Duration // expires is by the clock of its node
	due         time.Duration // the true time at which its time to live ends
	written     uint64        // by the clock of its node
	version     wire.Version  // of its commit
	replaces    writeSet      // the writes that its node had seen
	round       int           // how often the network had settled before
	withoutList bool          // its node had no access list yet, and so knew no write rule
	listsBefore int           // how many access lists had been signed

	revoked     bool      // with its author, which ends it like an expiry
	unverified  bool      // some node has dropped it as the copy of a revoked keeper
	mayBeLost   bool      // an exception of docs/guarantees.md covers its loss
	firstExcuse exception // for the statistics

	unsettled        bool // its author has started on an old disk that had it, and no proof that all holders had it
	tombstoneDropped bool // its author has since dropped a tombstone of its key
}

func (w *write) isDelete() bool { return w.value == "" }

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
	// received holds the writes whose entries the node has held, including those that lost to a concurrent write.
	received writeSet
	held     writeSet // the same, without the writes that it has only known as replaced
}

type readings map[string]reading

type checker struct {
	s            *Sim
	writes       map[string][]*write
	byValue      map[string]*write
	memory, disk map[*node]readings
	dirty        map[*node]bool
	checked      map[*process]uint64     // the sum of its copies when it was last read in full
	lastDrop     map[*node]time.Duration // when it last dropped an owner
	// forgotten holds the writes that an exception lets return: their author was revoked and then admitted again.
	forgotten writeSet
	log       []logLine
	observe   func([]wire.Entry) // gets the entries of the client's write that is in progress
	together  bool               // it stands for the writes of several clients

	strict     bool                          // see history_strict_test.go
	dropped    map[string][]droppedTombstone // by key
	lastSigned map[ownKey]gossipstate.Record
	topVersion wire.Clock  // the highest that any shared key has had
	rare       []exception // see useRare
	branches   []*branch   // see history_hidden_revert_test.go
	forks      []fork
	restored   map[*node]bool // the nodes that are about to start on an old disk

	signedLists []*gossipstate.Access // by the authority, oldest first

	round      int           // how often the network has settled
	latestWall time.Duration // see latestWallTime; as of the last change of a clock
	failedKind violationKind // "" unless the checker found the first violation
	failedKey  string
}

func newChecker(s *Sim, strict bool) *checker {
	c := &checker{
		s: s, strict: strict, writes: map[string][]*write{}, byValue: map[string]*write{},
		memory: map[*node]readings{}, disk: map[*node]readings{},
		dirty: map[*node]bool{}, checked: map[*process]uint64{}, forgotten: writeSet{},
		lastDrop: map[*node]time.Duration{}, dropped: map[string][]droppedTombstone{},
		lastSigned: map[ownKey]gossipstate.Record{}, restored: map[*node]bool{},
	}
	s.watcher = c
	return c
}

// write makes a client's write on p, and returns nil if the node refuses it.
func (c *checker) write(p *process, mutations ...gossipstate.Mutation) (made []*write) {
	c.observe = func(entries []wire.Entry) {
		for _, m := range mutations {
			made = append(made, c.record(p.node, m, entries))
		}
	}
	var err error
	valid := false
	if c.together {
		valid, err = p.WriteTogether(p.Topic(mainTopicName), mutations, c.s.now())
	}
	if !valid {
		err = c.s.Write(p.node.index, mutations...)
	}
	c.observe = nil
	if err != nil {
		return nil
	}
	c.disk[p.node] = maps.Clone(c.disk[p.node]) // a node stores its own writes at once, with the entries that they replace
	for _, w := range made {
		c.noteReceived(p, w.key)
		c.disk[p.node][w.key] = c.memory[p.node][w.key]
	}
	return made
}

func (c *checker) signed(p *process, pending *gossipstate.Pending) {
	if c.observe != nil {
		c.observe(pending.Changed())
	}
	c.noteDroppedTombstones(p, pending)
	c.extendBranches(p.node, pending)
	if c.strict {
		c.checkVersionSteps(p, pending)
	}
}

// record adds the write m, which n has signed as one of entries.
func (c *checker) record(n *node, m gossipstate.Mutation, entries []wire.Entry) *write {
	seen := c.memory[n][m.Key]
	w := &write{key: m.Key, value: string(m.Value), node: n, at: c.s.Now(), replaces: seen.past.with(seen.value, nil)}
	if i := slices.IndexFunc(entries, func(e wire.Entry) bool { return e.Key == m.Key }); i >= 0 {
		w.clock, w.written, w.version = entries[i].Clock, entries[i].Written, entries[i].Version
	}
	if m.Expires != 0 {
		w.expires = time.UnixMilli(int64(m.Expires)).Sub(epoch)
		w.due = w.expires - n.ahead
	}
	w.round, w.listsBefore = c.round, len(c.signedLists)
	w.withoutList = c.s.authority != nil && !accessListOf(n.proc).Held()
	c.writes[m.Key] = append(c.writes[m.Key], w)
	c.byValue[w.value] = w
	c.note(m.Key, "write %s, expiry %.0f", w, w.expires.Seconds())
	if c.strict && seen.value == nil {
		c.checkCreated(w, seen)
	}
	return w
}

func (c *checker) hasKey(n *node, key string) bool { return c.memory[n][key].value != nil }

func (c *checker) started(p *process) {
	c.memory[p.node] = readings{}
	maps.Copy(c.memory[p.node], c.disk[p.node])
	c.checked[p], c.dirty[p.node] = 0, true
	c.noteUnsettled(p)
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		state := mainStateOf(p)
		r := state.Visible(state.Get(key))
		if c.revokedOnDisk(p, key, r) {
			c.note(key, "  n%d starts without the value of a revoked author", p.node.index)
			c.dropRevoked(p.node, key)
		}
		c.shows(p, key, r)
	}
	c.flushed(p)
}

// revokedOnDisk reports whether p, which starts with r for key, lacks its last value because its stored access list revokes
// the author. The checker copies a node's readings only after a complete flush, so a power cut can leave the disk ahead of them.
func (c *checker) revokedOnDisk(p *process, key string, r gossipstate.Record) bool {
	was := c.memory[p.node][key].value
	return was != nil && c.valueOf(r) != was && isRevoked(accessListOf(p), was.node.id)
}

func (c *checker) flushed(p *process) {
	if _, loaded := c.checked[p]; loaded && c.dirty[p.node] {
		c.disk[p.node], c.dirty[p.node] = maps.Clone(c.memory[p.node]), false
	}
}

// changed checks each event that a watcher gets.
func (c *checker) changed(p *process, events []gossipstate.Event, cause holder.Cause) {
	if _, loaded := c.checked[p]; !loaded {
		return
	}
	c.checked[p] = 0
	if cause == holder.CauseRecovered {
		c.endBranches(p.node)
	}
	list := accessListOf(p)
	for _, e := range events {
		switch was := c.memory[p.node][e.Key]; {
		case e.Kind == gossipstate.EventLost, c.writes[e.Key] == nil:
		case e.Kind == gossipstate.EventDelete && was.asCopy && list != nil && list.Distrusted(e.Old.Owner):
			c.note(e.Key, "  n%d cannot verify the copy of a revoked keeper", p.node.index)
			c.dropRevoked(p.node, e.Key)
			c.excuseUnverified(was.value, list)
		case e.Kind == gossipstate.EventDelete && isRevoked(list, e.Old.Author()):
			// The list that admits the author again may not have reached this node.
			c.note(e.Key, "  n%d drops the value of a revoked author", p.node.index)
			c.dropRevoked(p.node, e.Key)
		default:
			c.shows(p, e.Key, e.New)
		}
	}
}

// dropRevoked records that a revocation has taken the value of key from n.
func (c *checker) dropRevoked(n *node, key string) {
	was := c.memory[n][key]
	received := maps.Clone(was.received)
	delete(received, was.value)
	c.remember(n, key, reading{past: was.past, received: received, held: was.held})
}

func (c *checker) remember(n *node, key string, r reading) {
	c.memory[n][key] = r
	c.dirty[n] = true
}

// noteReceived records the writes of key that p holds, whether or not it shows them.
func (c *checker) noteReceived(p *process, key string) {
	for _, r := range mainStateOf(p).Writers(key) {
		seen := c.memory[p.node][key]
		w := cmp.Or(c.valueOf(r), c.deleteOf(r))
		if w != nil && !(seen.received[w] && seen.held[w]) {
			seen.held = seen.held.with(w, nil)
			seen.received = seen.received.with(w, w.replaces)
			c.remember(p.node, key, seen)
		}
	}
}

// deleteOf returns the delete that r stands for, or nil.
func (c *checker) deleteOf(r gossipstate.Record) *write {
	if r.Entry == nil || r.Live() {
		return nil
	}
	for _, w := range slices.Backward(c.writes[r.Entry.Key]) {
		sameTime := w.written == r.Entry.Written
		if w.isDelete() && w.node.id == r.Author() && sameTime {
			return w
		}
	}
	return nil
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
		if c.writes[r.Entry.Key] != nil {
			listed[r.Entry.Key] = r
		}
	}
	for _, key := range slices.Sorted(maps.Keys(c.writes)) {
		c.noteReceived(p, key)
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
		c.lastDrop[p.node] = c.s.Now()
		c.noteForgottenTombstones(p)
	}
	for _, o := range ready.Overrides {
		for _, key := range o.Keys {
			c.note(key, "  n%d reports %s", p.node.index, o.Reason)
			if w := c.memory[p.node][key].value; w != nil && w.withoutList && !permitsWrite(accessListOf(p), w.node, key) {
				c.allowLoss(w, noAccess)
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
	next := reading{value: now, past: was.past, asCopy: r.Live() && r.Author() != r.Owner, received: was.received, held: was.held}
	fellBack := now == nil && r.Entry != nil && ranksBelow(r, was.value)
	switch {
	case p.node.follows && fellBack && c.excuseOnlyHolderAway(p, was, now):
		next = reading{}
	case now == nil && (c.mayEnd(was.value) || c.endsUnverifiedSuccessor(r, was)):
		next.past = c.pastAfterDelete(was, r)
	case p.node.follows && (now == nil || was.past[now]) && c.excuseOnlyHolderAway(p, was, now):
		next = reading{value: now}
	case now == nil && c.excuseRareLoss(p, was.value):
	case now == nil:
		c.fail(valueLost, key, "n%d has lost %s", p.node.index, was.value)
	case was.past[now] && !c.mayReturn(now, was) && !c.excuseRareReturn(p, r, was):
		c.fail(valueRevived, key, "n%d shows %s again", p.node.index, now)
	default:
		next.past = was.past.with(nil, now.replaces)
		delete(next.past, now)
		if c.strict {
			c.checkHighestShown(p.node, now, was)
		}
	}
	c.remember(p.node, key, next)
}

// ranksBelow reports whether r loses to w by the merge order: the clock, and then the author.
func ranksBelow(r gossipstate.Record, w *write) bool {
	return cmp.Or(cmp.Compare(r.Entry.Clock, w.clock), r.Author().Compare(w.node.id)) < 0
}

// pastAfterDelete adds to a node's past the value that has gone, and the delete that r stands for.
func (c *checker) pastAfterDelete(was reading, r gossipstate.Record) writeSet {
	past := was.past.with(was.value, nil)
	if w := c.deleteOf(r); w != nil {
		return past.with(w, w.replaces)
	}
	return past
}

// hasExpired reports whether the time to live of w has truly passed, or some clock has shown the expiry that its client set.
func (c *checker) hasExpired(w *write) bool {
	return w.expires != 0 && (w.due <= c.s.Now() || w.expires <= c.latestWallTime())
}

// latestWallTime returns the latest time that any clock has shown.
func (c *checker) latestWallTime() time.Duration {
	latest := c.latestWall
	for _, n := range c.s.nodes {
		latest = max(latest, c.s.Now()+n.ahead)
	}
	return latest
}

// mayBeat reports whether w is v, replaces it, or is concurrent and can win.
func (c *checker) mayBeat(w, v *write) bool {
	switch {
	case w == v, w.replaces[v]:
		return true
	case v.replaces[w]:
		return c.forgotten[w]
	}
	if c.strict {
		return compareVersions(w, v) > 0
	}
	return w.clock >= v.clock
}

// lossAffects reports whether w may be lost, and that can explain what happens to v. It explains nothing about a
// write that was made after the network had settled again.
func lossAffects(w, v *write) bool { return w.mayBeLost && w.round >= v.round }

// mayEnd reports whether a key with the value v may become absent.
func (c *checker) mayEnd(v *write) bool {
	if v.isDelete() || c.hasExpired(v) || v.mayBeLost {
		return true
	}
	seen := writeSet{v: true}
	for queue := []*write{v}; len(queue) > 0; queue = queue[1:] {
		for _, w := range c.writes[v.key] {
			if seen[w] || !c.mayBeat(w, queue[0]) {
				continue
			}
			revokedWinner := w.revoked && w.clock >= v.clock && !v.replaces[w]
			if w.isDelete() || c.hasExpired(w) || revokedWinner || lossAffects(w, v) {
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
	excepted := v.mayBeLost || c.hasExpired(v) // readers hide an expired value only while its owner is gone
	for _, w := range c.writes[v.key] {
		seen := w == was.value || was.past[w]
		switch {
		case lossAffects(w, v) && c.mayBeat(w, v):
			excepted = true
		case seen && w.replaces[v]:
			return false
		}
	}
	return excepted || c.excuseForgottenDelete(v, was)
}

// checkSettled checks a key after all faults have ended: the holders agree on a write that no other has replaced.
func (c *checker) checkSettled(key string, holders []*node) {
	final := c.memory[holders[0]][key].value
	for _, n := range holders {
		if other := c.memory[n][key].value; other != final {
			c.fail(settledDisagree, key, "in the end n%d shows %s, and n%d %s", holders[0].index, final, n.index, other)
		}
	}
	for _, w := range c.writes[key] {
		switch {
		case w.mayBeLost:
		case final == nil && !c.mayEnd(w):
			c.fail(settledLost, key, "in the end %s is lost", w)
		case w.replaces[final] && !c.forgotten[final]:
			c.fail(settledRevived, key, "in the end %s is back, which %s had replaced", final, w)
		}
	}
	if c.strict {
		c.checkHighestSettled(key, final)
	}
	if final != nil {
		final.mayBeLost = false // it has survived, and every holder has it
	}
}
