package fleet

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/p2pnode/p2pnode/testnet/testkit/puretest"
)

func TestCheckerIsPure(t *testing.T) { puretest.Check(t, ".") }

// example is a history with the reads of one node.
type example struct {
	History
	keys     KeyRead
	consumer Subscriber
	log      []string
	ring     RingRead
	jobs     JobRead
}

func second(s int) time.Time { return time.Unix(int64(s), 0) }

// correctExample has three steps of 10 s. In step 2, three of the nodes have the incidents that they are named after.
func correctExample() *example {
	by := func(node string, step int, ack Ack) Request { return Request{step, second(10 * step), node, ack} }
	failed := Outcome{"failed", []uint64{1, 2}}
	return &example{
		Incidents: []Incident{{2, "wiped", DiskLost}, {2, "dead", Failed}, {2, "retired", Retired}},
		Writes: []*Write{
			{Request: by("retired", 1, Stored), Key: "adopted", Value: "v1"},
			{Request: by("a", 1, Stored), Key: "changed", Value: "v2"},
			{Request: by("a", 1, Stored), Key: "deleted", Value: "v3"},
			{Request: by("dead", 1, Stored), Key: "expired", Value: "v4", Expires: second(25)},
			{Request: by("dead", 1, Stored), Key: "leased", Value: "v5", Expires: second(99)},
			{Request: by("wiped", 2, Replicated), Key: "changed", Value: "v6"},
			{Request: by("wiped", 2, Stored), Key: "unreplicated", Value: "v7"},
			{Request: by("a", 3, Stored), Key: "deleted"},
			{Request: by("a", 3, Unknown), Key: "changed", Value: "v8"},
		},
		Events: []*Event{
			{Request: by("a", 1, Stored), Payload: "e1", Seq: 1},
			{Request: by("a", 1, Stored), Payload: "e2", Seq: 2},
			{Request: by("wiped", 2, Replicated), Payload: "e3", Seq: 5},
		},
		Appends: []*Append{{Payload: "r1", Seq: 1, Token: 7}, {Payload: "r2"}, {Payload: "r3", Seq: 3, Token: 8}, {Payload: "late", Token: 7}},
		Log:     []string{"r1", "r2"},
		Leases:  []Lease{{"a", 7, second(10), second(12)}, {"b", 8, second(12), second(14)}},
		Ring:    []string{"wiped", "dead", "retired"},
		Jobs:    []*Job{{by("wiped", 1, Stored), "j1", failed}, {by("retired", 1, Stored), "j2", failed}},
		JobRuns: []JobRun{{1, "a", "j1"}},

		DeathRuns: []DeathRun{{Step: 3, Node: "a", Started: 2, Member: "dead"}},
		keys:      KeyRead{Settled: second(39), End: second(40), Values: map[string]string{"adopted": "v1", "changed": "v6", "leased": "v5"}},
		consumer: Subscriber{Deliveries: []Delivery{
			{Step: 1, Author: "a", Payload: "e1", Seq: 1}, {Step: 1, Author: "a", Payload: "e2", Seq: 2}, {Step: 2, Author: "wiped", From: 4, To: 5},
		}},
		log:  []string{"r1", "r2", "r3"},
		ring: RingRead{Step: 3, Members: map[string]bool{"wiped": true, "dead": false}},
		jobs: JobRead{Step: 3, Jobs: map[string]Outcome{"j1": failed, "j2": failed}},
	}
}

func (e *example) check() error {
	return errors.Join(e.CheckKeys(e.keys), e.CheckEvents(&e.consumer), e.CheckLog("a", e.log), e.CheckLeases(), e.CheckRing(e.ring),
		e.CheckDeaths(), e.CheckJobs(e.jobs), e.CheckJobRuns(), e.CheckWatches())
}

func (e *example) deliver(d ...Delivery) { e.consumer.Deliveries = append(e.consumer.Deliveries, d...) }

// watch adds a watch that reports these values of a key.
func (e *example) watch(key string, values ...string) {
	w := new(Watch)
	for _, value := range values {
		w.Changes = append(w.Changes, KeyChange{Time: second(35), Key: key, Value: value})
	}
	e.Watches = append(e.Watches, w)
}

func (e *example) loseKeyDuringOverwrite() {
	e.keys.Settled = second(19)
	delete(e.keys.Values, "changed")
}

func TestCheckerAcceptsPermittedOutcomes(t *testing.T) {
	for name, change := range map[string]func(*example){
		"the example":                 func(*example) {},
		"failed write takes effect":   func(e *example) { e.keys.Values["changed"] = "v8" },
		"unreplicated write survives": func(e *example) { e.keys.Values["unreplicated"] = "v7" },
		"deletion is on its way":      func(e *example) { e.keys.Settled, e.keys.Values["deleted"] = second(29), "v3" },
		"key expires during the read": func(e *example) { e.keys.End = second(100); delete(e.keys.Values, "leased") },
		"gap without numbers":         func(e *example) { e.consumer.Deliveries[2] = Delivery{Step: 2, Author: "wiped"} },
		"repetition after a rewind":   func(e *example) { e.deliver(Delivery{Rewind: true}, e.consumer.Deliveries[0]) },
		"subscriber starts late":      func(e *example) { e.consumer = Subscriber{Created: 2} },
		"dead member is forgotten":    func(e *example) { delete(e.ring.Members, "dead") },
		"watch skips a value":         func(e *example) { e.watch("changed", "v2", "v8") },
		"watch reports removals":      func(e *example) { e.watch("deleted", "v3", ""); e.watch("expired", "v4", "") },
		"member dies a second time": func(e *example) {
			e.Incidents = append(e.Incidents, Incident{4, "dead", Returned}, Incident{5, "dead", Failed})
			e.DeathRuns[0].Started, e.DeathRuns[0].Step = 3, 5
		},
	} {
		e := correctExample()
		change(e)
		if err := e.check(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheckerCatchesPlantedErrors(t *testing.T) {
	for _, c := range []struct {
		name, want string
		plant      func(*example)
	}{
		{"retired writer's key is lost", "lacks key adopted", func(e *example) { delete(e.keys.Values, "adopted") }},
		{"replicated write is reverted", "wrong value v2", func(e *example) { e.keys.Values["changed"] = "v2" }},
		{"failed write removes a key", "lacks key changed", func(e *example) { delete(e.keys.Values, "changed") }},
		{"write is lost from an intact disk", "lacks key unreplicated", func(e *example) { e.Writes[6].Node = "a" }},
		{"deleted key returns", "wrong value v3", func(e *example) { e.keys.Values["deleted"] = "v3" }},
		{"expired key returns", "wrong value v4", func(e *example) { e.keys.Values["expired"] = "v4" }},
		{"key expires early", "lacks key leased", func(e *example) { delete(e.keys.Values, "leased") }},
		{"key of another topic appears", "wrong value v1", func(e *example) { e.Writes[0].Topic = "other" }},
		{"key is missing during an overwrite", "lacks key changed", (*example).loseKeyDuringOverwrite},
		{"batch is torn", "lacks key unreplicated", func(e *example) { e.Writes[5].Batch, e.Writes[6].Batch = 1, 1 }},
		{"overwrite looks like a deletion", `changed as ""`, func(e *example) { e.watch("changed", "v2", "", "v6") }},
		{"retirement looks like a deletion", `adopted as ""`, func(e *example) { e.watch("adopted", "v1", "", "v1") }},
		{"watch goes back", `changed as "v2"`, func(e *example) { e.watch("changed", "v6", "v2") }},
		{"watch revives a key", `deleted as "v3"`, func(e *example) { e.watch("deleted", "v3", "", "v3") }},

		{"event is lost", "neither a gap nor e1", func(e *example) { e.consumer.Deliveries = e.consumer.Deliveries[1:] }},
		{"gap is too short", "neither a gap nor e3", func(e *example) { e.consumer.Deliveries[2].To = 4 }},
		{"gap names another author", "neither a gap nor e3", func(e *example) { e.consumer.Deliveries[2].Author = "dead" }},
		{"gap precedes the event", "neither a gap nor e3", func(e *example) { e.consumer.Deliveries[2].Step = 1 }},
		{"gap replaces a retained event", "needless gap", func(e *example) { e.consumer.Deliveries[0].Payload = "" }},
		{"event is repeated", "event 2 of a after event 2", func(e *example) { e.deliver(e.consumer.Deliveries[1]) }},
		{"events are reordered", "event 1 of a after event 2", func(e *example) { slices.Reverse(e.consumer.Deliveries) }},
		{"event is invented", "never sent", func(e *example) { e.deliver(Delivery{Author: "a", Payload: "e9", Seq: 3}) }},

		{"log is cut short", "lacks r3", func(e *example) { e.log = e.log[:2] }},
		{"records are renumbered", "lacks r1", func(e *example) { slices.Reverse(e.log) }},
		{"record is repeated", "duplicate", func(e *example) { e.log = append(e.log, "r2") }},
		{"readers of the log disagree", "read as r2 before", func(e *example) { e.log[1] = "late" }},
		{"fence admits a former holder", "stale fencing token", func(e *example) { e.log = append(e.log, "late") }},
		{"lock has two holders", "both held", func(e *example) { e.Leases[0].End = second(13) }},
		{"token is reused", "did not rise", func(e *example) { e.Leases[1].Token = 7 }},

		{"new disk ends a ring membership", "does not route to wiped", func(e *example) { delete(e.ring.Members, "wiped") }},
		{"ring uses a dead member", "routes to dead", func(e *example) { e.ring.Members["dead"] = true }},
		{"ring keeps a retired member", "lists retired", func(e *example) { e.ring.Members["retired"] = false }},
		{"old death runs a handler", "old death of dead", func(e *example) { e.DeathRuns[0].Started = 3 }},

		{"job is lost", "lacks job j1", func(e *example) { clear(e.jobs.Jobs) }},
		{"retired submitter's job is lost", "lacks job j2", func(e *example) { delete(e.jobs.Jobs, "j2") }},
		{"job loses a result", "shows job j1", func(e *example) { e.jobs.Jobs["j1"] = Outcome{"failed", []uint64{1}} }},
		{"retired submitter's job reopens", "shows job j2", func(e *example) { e.jobs.Jobs["j2"] = Outcome{"running", []uint64{1, 2}} }},
		{"ended job runs again", "ran again", func(e *example) { e.JobRuns[0].Step = 3 }},
	} {
		e := correctExample()
		c.plant(e)
		if err := e.check(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", c.name, err, c.want)
		}
	}
}
