// This file publishes what a layer must tell the members even if this node's disk is full.

package replica

import (
	"cmp"
	"context"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// AnnouncementPrefix, followed by a name, is the key of an announcement on the topic members.
const AnnouncementPrefix = "announce/"

// Announce publishes a small value about this process on the topic members. Every member receives it before it learns
// of a later Leave. The value is published even if it cannot be stored, so it may or may not outlast the process, and
// should name the generation that it describes.
//
// Errors: *gossipstate.KeyError, *gossipstate.QuotaError, ErrIdentityConflict, ErrStopped and that of ctx.
func (r *Replica) Announce(ctx context.Context, name, value string) (err error) {
	if err := r.awaitReady(ctx); err != nil {
		return err
	}
	mutations := []gossipstate.Mutation{{Key: AnnouncementPrefix + name, Value: []byte(value)}}
	stopped := r.do(ctx, func(t *loop) {
		var pending *gossipstate.Pending
		tt, now := t.members(), time.Now()
		if pending, err = t.prepare(tt, mutations, 0, now); err != nil {
			return
		}
		_ = t.disk.storeOwn(tt.name, pending, now) // Storage reports it, and the persister retries
		result := tt.state.Install(pending)
		t.me.signed = t.me.Self
		t.applied(tt, r.self, &result, arrival{heard: true}, now)
		tt.wakePublisher()
	})
	return cmp.Or(stopped, err)
}
