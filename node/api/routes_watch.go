package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/api/internal/eventcache"
)

func (s *Server) registerWatch(api huma.API) {
	registerStream(api, operation(api, http.MethodGet, "/v1/watch/state", "state-watch", "Stream changes to the state"),
		map[string]any{EventPut: Change{}, EventDel: Change{}, EventLost: Change{}, EventSynced: Synced{}, EventGap: Gap{}},
		s.watchState)
	registerStream(api, operation(api, http.MethodGet, "/v1/events", "events", "Stream membership events; after each connection and each gap, read GET /v1/members for the current state"),
		map[string]any{eventMember: Transition{}, EventGap: Gap{}}, s.watchEvents)
	registerStream(api, operation(api, http.MethodGet, followMembersPath, "members-watch", "Stream the member list, and then its changes"),
		map[string]any{EventPut: MemberState{}, EventDel: MemberState{}, EventSynced: Synced{}, EventGap: Gap{}}, s.followMembers)
}

type watchInput struct {
	TopicParam
	Prefix      string `query:"prefix" maxLength:"256"`
	Initial     bool   `query:"initial" doc:"first send the existing entries as put events, followed by synced; ignored with since"`
	Since       string `query:"since" pattern:"^[0-9]{1,20}$" patternDescription:"decimal digits" doc:"resume after this event ID, or after Last-Event-ID if that is larger: send synced and the later events or, if the node no longer has all of them, send gap and continue as with initial. An ID that this process has not issued first waits until the topic has been current"`
	LastEventID string `header:"Last-Event-ID" pattern:"^[0-9]{1,20}$" patternDescription:"decimal digits" hidden:"true"` // see resumeParam

	Exact         bool `query:"exact" doc:"prefix is a whole key: leave out longer ones"`
	SkipUnchanged bool `query:"skip_unchanged" doc:"leave out events after which the value is the same: renewals of a TTL, repeated writes and lost"`
}

// omits reports whether the request leaves e out.
func (in *watchInput) omits(e replica.Event) bool {
	if in.Exact && e.New.Key != "" && e.New.Key != in.Prefix {
		return true
	}
	rewritten := e.Kind == replica.Put && e.Old.Key != "" && !e.Old.Deleted
	return in.SkipUnchanged && (e.Kind == replica.Lost || rewritten && bytes.Equal(e.Old.Value, e.New.Value))
}

// watchBurst is the interval below which the events of a state watch share flushes. Guess: less than a commit takes.
const watchBurst = 100 * time.Microsecond

func (s *Server) watchState(_ context.Context, in *watchInput) (func(huma.Context), error) {
	if in.Exact && in.Prefix == "" {
		return nil, invalid("query.prefix", "", "must name a key if exact is true")
	}
	w := stateWriter{server: s, omits: in.omits, snapshot: in.Initial}
	begin := func(ctx context.Context, t *replica.Topic) iter.Seq2[replica.Event, error] {
		if !in.Initial {
			return t.Changes(ctx, in.Prefix)
		}
		return t.Watch(ctx, in.Prefix)
	}
	location, text := "query.since", in.Since
	if cmp.Or(cmp.Compare(len(in.LastEventID), len(text)), cmp.Compare(in.LastEventID, text)) > 0 { // a browser reconnects with the same URL
		location, text = "header.Last-Event-ID", in.LastEventID
	}
	if text != "" {
		since, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, invalid(location, text, "is not a number below 2^64")
		}
		w.last = since
		begin = func(ctx context.Context, t *replica.Topic) iter.Seq2[replica.Event, error] {
			return t.Resume(ctx, in.Prefix, since)
		}
	}
	t, err := s.topic(in.Topic)
	if err != nil {
		return nil, err
	}
	w.topic = t.Name()
	return func(hc huma.Context) {
		w := w // each stream gets its own copy
		relayBursts(s, hc, watchBurst, func(ctx context.Context) iter.Seq2[replica.Event, error] {
			return withoutHidden(begin(ctx, t), in.Prefix)
		}, w.write)
	}, nil
}

// stateWriter converts the events of one Watch to the events of one HTTP stream.
type stateWriter struct {
	server   *Server
	topic    string
	omits    func(replica.Event) bool
	last     uint64 // newest event ID that the client has seen
	behind   bool   // the client has missed events after last and has not been sent a gap yet
	snapshot bool   // the client needs the snapshot that comes next
	live     bool   // the snapshot is complete, and further events are changes
}

// write sends e. Changes and the synced event carry IDs. Snapshot entries do not, so that a client that disconnects
// during a snapshot does not resume after it.
func (w *stateWriter) write(out *sender, e replica.Event) (done bool, err error) {
	if w.omits(e) {
		return false, nil
	}
	if e.Kind == replica.Lagged {
		if w.last != math.MaxUint64 { // with that ID, a client asks for a current snapshot
			w.server.metrics.gaps.Inc()
		}
		w.behind, w.snapshot, w.live = true, true, false
		return false, nil
	}
	if w.behind {
		w.behind = false
		if err := out.send(EventGap, 0, w.gap(e.Seq)); err != nil {
			return false, err
		}
	}
	if e.Kind == replica.Synced {
		w.live, w.last = true, e.Seq
		return false, out.send(EventSynced, e.Seq, Synced{})
	}
	if !w.live {
		if !w.snapshot {
			return false, nil
		}
		return false, out.send(EventPut, 0, changeOf(e))
	}
	w.last = e.Seq
	name, known := changeEvents[e.Kind]
	if !known {
		return false, nil
	}
	key := eventcache.Key{Topic: w.topic, Seq: e.Seq, Name: name, NDJSON: out.ndjson}
	encoded, err := w.server.encoded.Get(key, len(e.Old.Value)+len(e.New.Value), func() ([]byte, error) {
		return out.encode(name, numberID(e.Seq), changeOf(e))
	})
	if err != nil {
		return false, err
	}
	return false, out.write(encoded)
}

// changeEvents are the names of the events that report a change.
var changeEvents = map[replica.EventKind]string{replica.Put: EventPut, replica.Deleted: EventDel, replica.Lost: EventLost}

// gap returns the range of event IDs that the client has missed, given that the next snapshot has the ID now. If the
// client has a larger ID, it is from an earlier run of the node and has no meaning in this one.
func (w *stateWriter) gap(now uint64) Gap {
	if w.last > now {
		return Gap{From: 1, To: Uint64(now)}
	}
	return Gap{From: Uint64(w.last + 1), To: Uint64(now)}
}

// eventTypes are the event types that /v1/events supports.
var eventTypes = []string{eventMember}

type eventsInput struct {
	Types string `query:"types" maxLength:"256" doc:"comma-separated event types (currently only member); default: all"`
}

func (s *Server) watchEvents(_ context.Context, in *eventsInput) (func(huma.Context), error) {
	if in.Types != "" {
		for name := range strings.SplitSeq(in.Types, ",") {
			if !slices.Contains(eventTypes, name) {
				return nil, invalid("query.types", name, fmt.Sprintf("is not one of %s", strings.Join(eventTypes, ", ")))
			}
		}
	}
	return func(hc huma.Context) { s.relayTransitions(hc, s.node.Replica().WatchMembers) }, nil
}

// relayTransitions answers with the changes of the members' status. The zero Transition stands for missed ones.
func (s *Server) relayTransitions(hc huma.Context, transitions func(context.Context) iter.Seq2[replica.Transition, error]) {
	relayChanges(s, hc, transitions, func(out *sender, t replica.Transition) (bool, error) {
		if t.ID == "" {
			s.metrics.gaps.Inc()
			return false, out.sendNext(EventGap, Gap{})
		}
		return false, out.sendNext(eventMember, transitionOf(t))
	})
}
