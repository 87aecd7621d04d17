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
	stopped := r.do(ctx, func(t *loop) { err = t.announce(AnnouncementPrefix+name, value, time.Now()) })
	return cmp.Or(stopped, err)
}

// announce sets a key on members, even if it cannot be stored.
func (t *loop) announce(key, value string, now time.Time) error {
	tt := t.members()
	pending, err := t.prepare(tt, []gossipstate.Mutation{{Key: key, Value: []byte(value)}}, 0, now)
	if err != nil {
		return err
	}
	_ = t.disk.storeOwn(tt.name, pending, now) // Storage reports it, and the persister retries
	result := tt.state.Install(pending)
	t.me.signed = t.me.Self
	t.applied(tt, t.r.self, &result, arrival{heard: true}, now)
	tt.wakePublisher()
	return nil
}
