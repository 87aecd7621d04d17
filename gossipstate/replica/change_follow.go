// This file applies a change of the secret to the replica, and tells the members which secret this node has.

package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

// keySecret, on members, has the name of its owner's secret, and then wasOpenSuffix if gate.Gate.WasOpen is true. It is absent in a
// network that has neither changed its secret nor been open.
const (
	keySecret     = AnnouncementPrefix + "secret"
	wasOpenSuffix = " open"
)

// exclusionOf returns what c means for this node's state. joined is as in gate.Replica.
func (r *Replica) exclusionOf(c *gate.Change, joined bool) *lifetime.Exclusion {
	if c == nil {
		return nil
	}
	x := &lifetime.Exclusion{ID: fmt.Sprintf("%x", c.ID()), Until: c.Stay[r.bare.ID()]}
	x.Stays = func(author gossipstate.ID) bool { return joined || c.Stays(PeerOf(author)) }
	if joined {
		x.Until = time.Now()
	}
	return x
}

func (g gated) Knows(ctx context.Context, p peer.ID) (known bool) {
	owner, _ := OwnerOf(p) // the zero ID is no member
	// Without an answer, the peer is refused.
	_ = g.r.read(ctx, func(t *loop) { known = t.view.IsMember(owner) || t.view.Life.Remembers(owner) || t.isGranted(p) })
	return known
}

func (g gated) Exclude(ctx context.Context, c *gate.Change, joined bool) (err error) {
	var authorities []gossipstate.ID
	if owner, none := OwnerOf(c.Authority); none == nil {
		authorities = append(authorities, owner)
	}
	stopped := g.r.do(ctx, func(t *loop) { err = t.holder.Exclude(*g.r.exclusionOf(c, joined), authorities, time.Now()) })
	return errors.Join(stopped, err)
}

func (g gated) Changed(ctx context.Context) {
	g.r.do(ctx, func(t *loop) {
		if g.r.gate.Private() {
			g.r.handleAccess(t.tasks)
		}
		t.updateServing()
		t.announceSecret(time.Now())
		for p := range t.links {
			t.disconnected(p)
		}
	})
}

// announcedSecret returns the value of a member's keySecret.
func (t *loop) announcedSecret(member gossipstate.ID) (name string, wasOpen bool) {
	return strings.CutSuffix(string(t.view.Described(member, keySecret)), wasOpenSuffix)
}

// announceSecret brings keySecret up to date, and deletes the grants that a change has ended. The next call repeats a failure.
func (t *loop) announceSecret(now time.Time) {
	g := t.r.gate
	names := g.SecretNames()
	if !t.view.Me.Writable() || len(names) == 0 {
		return
	}
	if t.r.cfg.Open {
		g.NoteOpen()
	}
	value := slices.Min(names) // which all members have
	if g.WasOpen() {
		value += wasOpenSuffix
	} else if g.Change() == nil {
		return
	}
	if string(t.view.Described(t.r.self, keySecret)) != value && t.dropEndedGrants(now) == nil {
		_ = t.holder.Announce(keySecret, value, now)
	}
}

// setAsideBytes bounds the values in one file, so that 'p2pnode state apply' takes it.
const setAsideBytes = 16 << 20

// asideValue is a value in the format of 'consul kv export', which keeps any bytes.
type asideValue struct {
	Key   string `json:"key"`
	Flags int    `json:"flags"`
	Value []byte `json:"value"`
}

// setAside stores the values that a change has removed beside the store, and tells the user.
func (t *loop) setAside(aside lifetime.SetAside, now time.Time) {
	records := slices.DeleteFunc(aside.Values, func(r gossipstate.Record) bool { return gossipstate.Internal(r.Entry.Key) })
	for part := 1; len(records) > 0; part++ {
		var values []asideValue
		for size := 0; len(records) > 0 && size < setAsideBytes && len(values) < MaxTxnKeys/2; records = records[1:] {
			e := records[0].Entry
			values, size = append(values, asideValue{Key: e.Key, Value: append([]byte{}, e.Value...)}), size+e.Size()
		}
		log := t.r.log.With("topic", aside.Topic, "keys", len(values))
		if t.r.cfg.Store == nil {
			log.Warn("dropped the values of peers that have written here after they lost access")
			continue
		}
		file := fmt.Sprintf("%s.set-aside-%s-%d-%d.json", t.r.cfg.Store.Path(), aside.Topic, now.UnixMilli(), part)
		text, _ := json.MarshalIndent(values, "", "  ") // no field can fail
		if err := atomicfile.Write(file, text); err != nil {
			log.Error("cannot store the values of peers that have written here after they lost access", "error", err)
			continue
		}
		log.Warn("set aside the values of peers that have written here after they lost access; the members supply their earlier ones",
			"file", file, "hint", "to list what the network lacks, run: p2pnode state apply FILE --topic "+aside.Topic+" --dry-run")
	}
}
