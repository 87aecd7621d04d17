// Package feed holds the decisions about published topics. A reader is a node that follows such a topic without being a member. It
// checks what it receives against the public lists: the parts of the access lists that the authorities have signed for readers.
// The package is pure.
package feed

import (
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Reader tracks the members from which a reader has fetched its topics. The topic members stands for the public lists.
type Reader struct {
	sources map[wire.ID][]string // the topics on which each connected member was current at its latest sync
	fetched map[string]wire.ID   // the member from which this process has last received all of each topic
	asOf    map[string]time.Time // see contact.Result.AsOf
}

// NewReader returns a Reader that has fetched nothing.
func NewReader() *Reader {
	return &Reader{sources: map[wire.ID][]string{}, fetched: map[string]wire.ID{}, asOf: map[string]time.Time{}}
}

// Fetched records that the node has all that member held of a topic at the time asked. theirs is the state that member has reported.
func (r *Reader) Fetched(member wire.ID, topic string, theirs contact.State, asked time.Time) {
	if theirs != contact.Empty {
		r.fetched[topic], r.fetched[wire.Members] = member, member
	}
	if theirs == contact.Current {
		r.sources[member] = append(r.sources[member], topic, wire.Members)
		r.Advance(topic, asked)
	}
}

// Advance records that the node has all that a current member held of a topic at the time asked, which may be zero.
func (r *Reader) Advance(topic string, asked time.Time) {
	for _, name := range []string{topic, wire.Members} {
		if asked.After(r.asOf[name]) {
			r.asOf[name] = asked
		}
	}
}

// HasFetched reports whether this process has fetched a topic from a member that has its state.
func (r *Reader) HasFetched(topic string) bool { return r.fetched[topic] != wire.ID{} }

// Lost records that member no longer delivers changes.
func (r *Reader) Lost(member wire.ID) { delete(r.sources, member) }

// Serves reports whether member delivers the changes of a topic.
func (r *Reader) Serves(member wire.ID, topic string) bool {
	return slices.Contains(r.sources[member], topic)
}

// HasSource reports whether any member delivers changes.
func (r *Reader) HasSource() bool { return len(r.sources) > 0 }

// Contacts decides the state of each topic of a reader, which is only as current as its sources. published reports whether
// it may have a topic.
func (r *Reader) Contacts(v *contact.View, published func(topic string) bool) map[string]contact.Result {
	results := map[string]contact.Result{}
	served := slices.Concat(slices.Collect(maps.Values(r.sources))...)
	for _, name := range v.Topics {
		switch last, fetched := r.fetched[name]; {
		case !v.Admitted, !published(name):
			results[name] = contact.Result{State: contact.NotAdmitted}
		case slices.Contains(v.Incomplete, name):
			results[name] = contact.Result{State: contact.Syncing, Incomplete: true}
		case fetched && !slices.Contains(served, name):
			results[name] = contact.Result{State: contact.CutOff, Missing: []wire.ID{last}, AsOf: r.asOf[name]}
		case !fetched, slices.Contains(v.Unreviewed, name):
			results[name] = contact.Result{State: contact.Syncing}
		default:
			results[name] = contact.Result{State: contact.Current, AsOf: r.asOf[name]}
		}
	}
	return results
}
