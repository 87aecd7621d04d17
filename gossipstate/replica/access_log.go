// This file records the changes that this node makes to the access list.

package replica

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// AccessLogMessage is the message of the line that an authority logs, at level Info, for each entry of the access log. A
// handler that suppresses repeated messages should let it pass.
const AccessLogMessage = "access changed"

type actorKey struct{}

// WithActor returns a context whose changes of the access list are recorded as those of actor, such as "token ci". Every
// member can read it.
func WithActor(ctx context.Context, actor string) context.Context {
	return context.WithValue(ctx, actorKey{}, actor)
}

// maxActor is how many characters of an actor are recorded.
const maxActor = 100

func actorOf(ctx context.Context) string {
	actor, _ := ctx.Value(actorKey{}).(string)
	runes := []rune(actor)
	return string(runes[:min(len(runes), maxActor)])
}

// AccessLog returns the most recent changes that the authorities have made to the access list, oldest first. Error:
// ErrOpenNetwork.
func (r *Replica) AccessLog() ([]gossipstate.AccessEvent, error) {
	if !r.gate.Private() {
		return nil, ErrOpenNetwork
	}
	return r.gate.List().Log(), nil
}

// commitAccess commits a change of the access list together with its events. If the quota has no room for those, they are
// only logged, so that a full list can still be reduced.
func (t *loop) commitAccess(list *gossipstate.Access, edit []gossipstate.Mutation, events []gossipstate.AccessEvent, actor string) error {
	now := time.Now()
	for i := range events {
		e := &events[i]
		e.Time, e.Authority, e.Actor = uint64(now.UnixMilli()), t.r.self, actor
		e.Name = cmp.Or(e.Name, t.view.NameOf(e.Member))
	}
	var record []gossipstate.Mutation
	if len(events) > 0 {
		record = list.With(edit).AppendLog(t.view.Me.Generation, events) // a restore brings segments of its own
	}
	_, err := t.holder.Commit(t.view.Members(), overlay(edit, record), now)
	if _, full := errors.AsType[*gossipstate.QuotaError](err); full && len(record) > 0 {
		t.r.log.Warn("the access list is full, so a change is not recorded in its log")
		_, err = t.holder.Commit(t.view.Members(), edit, now)
	}
	if err != nil {
		return err
	}
	for _, e := range events {
		t.r.log.Info(AccessLogMessage, "action", e.Action, "peer", peerOrNone(e.Member), "name", e.Name, "detail", e.Detail,
			"actor", e.Actor, "authority", PeerOf(e.Authority))
	}
	return nil
}

// overlay returns first followed by second, which wins where both change a key.
func overlay(first, second []gossipstate.Mutation) []gossipstate.Mutation {
	replaced := func(m gossipstate.Mutation) bool {
		return slices.ContainsFunc(second, func(other gossipstate.Mutation) bool { return other.Key == m.Key })
	}
	return append(slices.DeleteFunc(slices.Clone(first), replaced), second...)
}
