package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/program"
)

func (a *app) stateWatchCommand() *cobra.Command {
	var since uint64
	var o api.WatchOptions
	var quiet duration
	c := &cobra.Command{
		Use:   "watch [PREFIX] [-- CMD ARG...]",
		Short: "Print changes to keys as they happen",
		Long: `Print the changes to the keys under PREFIX, or with --exact to one key, until interrupted. If another node overwrites a key
in quick succession, only its latest value may arrive.

With CMD, run the command once for each change, one at a time. It receives the value on standard input, and P2PNODE_EVENT (put,
del or lost), P2PNODE_KEY, P2PNODE_VERSION and P2PNODE_OWNER in its environment. Changes are queued while it runs. If the queue
overflows, the command runs once with P2PNODE_EVENT=gap, and then once for each current or deleted key. With --skip-unchanged it
runs only for put and del, and only if the value differs.

With --debounce, the command runs once after a burst or a batch. It receives the last change, and their number in P2PNODE_CHANGES.
If the changes never pause, it runs after 5s, or after ten times the duration if that is longer.

A watch with CMD or --reconnect survives a restart of the node. Once the node is current again, it reports each key that was set
or deleted in the meantime, with the key's latest value. With CMD, --initial also waits until the node has been current.
Any other watch exits with 3 when the node stops.`,
		Example: `  p2pnode state watch app/ --initial
  p2pnode state watch app/config --exact --initial --skip-unchanged -- sh -c 'if [ $P2PNODE_EVENT = put ]; then cat >app.conf; else rm -f app.conf; fi && systemctl reload app'
  p2pnode state watch nginx/ --skip-unchanged --debounce 200ms -- ./render-and-reload.sh`,
		Args: argsThenCommand("PREFIX"),
		RunE: func(c *cobra.Command, args []string) error {
			args, argv := splitCommand(c, args)
			if o.Prefix = firstOf(args...); c.Flags().Changed("since") {
				o.Since = &since
			}
			switch {
			case o.Exact && o.Prefix == "":
				return usageError("--exact needs a key")
			case argv != nil:
				o.AwaitCurrent = o.Initial // the command may have had newer values before this machine crashed
				return a.runOnState(c.Context(), o, quiet.d, argv)
			case quiet.set:
				return usageError("--debounce needs CMD")
			}
			return a.watching(c.Context(), func(ctx context.Context, node *api.Client) error {
				who := &names{node: node}
				err := each(node.WatchState(ctx, o), func(e api.Event) error { return a.showEvent(ctx, e, who) })
				return cmp.Or(err, ended(ctx))
			})
		},
	}
	c.Flags().Uint64Var(&since, "since", 0, "resume after the event with this ID, as shown by --json")
	c.Flags().BoolVar(&o.Initial, "initial", false, "print the existing keys first")
	c.Flags().BoolVar(&o.Exact, "exact", false, "watch only the key PREFIX itself, and no longer ones")
	c.Flags().BoolVar(&o.SkipUnchanged, "skip-unchanged", false, "skip writes that leave the value as it is, such as renewals of a TTL")
	userKeysFlag(c, &o.UserKeys)
	debounceFlag(c, &quiet)
	return a.reconnectFlag(c)
}

// runOnState runs argv for the changes that o selects.
func (a *app) runOnState(ctx context.Context, o api.WatchOptions, quiet time.Duration, argv []string) error {
	return a.reconnecting(ctx, func(ctx context.Context, node *api.Client) error {
		watch := func(ctx context.Context, changed func(batchedEvent) error) error {
			var last batchedEvent
			return each(node.WatchState(ctx, o), func(e api.Event) error {
				// A lost value changes nothing, so it must not hide the last change of a burst.
				if e.Kind == api.EventSynced || e.Kind == api.EventLost && quiet > 0 || e.Kind == api.EventGap && o.SkipUnchanged {
					return nil
				}
				last = last.next(e)
				return changed(last)
			})
		}
		var handled int
		return debounce(ctx, quiet, watch, func(e batchedEvent, n int) error {
			if quiet > 0 && e.batch == handled { // its events came slowly, but the state had all of them before the last run
				return nil
			}
			handled = e.batch
			return a.runFor(ctx, argv, e.Event, changesVariable(n))
		})
	})
}

// batchedEvent is an event with a number that it shares with its neighbours from the same atomic write.
type batchedEvent struct {
	api.Event
	batch int // from 1
}

// next numbers the event that follows b.
func (b batchedEvent) next(e api.Event) batchedEvent {
	_, unwritten := endingNotes[e.Cause]
	if v := e.Value; unwritten || v.OwnerVersion == 0 || v.OwnerVersion != b.Value.OwnerVersion || v.Owner != b.Value.Owner || v.Digest != b.Value.Digest {
		b.batch++
	}
	return batchedEvent{e, b.batch}
}

// endingNotes describe the causes for which a key goes without a delete.
var endingNotes = map[string]string{
	string(replica.CauseExpired):   "(expired)",
	string(replica.CauseForgotten): "(its owner was forgotten)",
	string(replica.CauseAccess):    "(removed by a change of the access list)",
	string(replica.CauseWithdrawn): "(withdrawn)",
}

// eventLine is the --json form of one change.
type eventLine struct {
	Type   string      `json:"type"`
	ID     *api.Uint64 `json:"id,omitempty"`
	Value  *api.Value  `json:"value,omitempty"`
	Old    *api.Value  `json:"old,omitempty"`
	Remote bool        `json:"remote,omitempty"`
	Cause  string      `json:"cause,omitempty"`
	Why    string      `json:"why,omitempty"`
	Gap    *api.Gap    `json:"gap,omitempty"`
}

func newEventLine(e api.Event) eventLine {
	line := eventLine{Type: e.Kind}
	if e.ID != 0 {
		line.ID = &e.ID
	}
	switch e.Kind {
	case api.EventGap:
		line.Gap = &e.Gap
	case api.EventPut, api.EventDel, api.EventLost:
		line.Value, line.Old, line.Remote, line.Cause, line.Why = &e.Value, e.Old, e.Remote, e.Cause, e.Why
	}
	return line
}

func (a *app) showEvent(ctx context.Context, e api.Event, who *names) error {
	if a.json {
		return a.writeJSON(newEventLine(e))
	}
	if e.Kind == api.EventGap {
		a.warn("some changes were missed; the current keys follow", "")
	} else if text := describeChange(ctx, e, who); text != "" {
		a.printf("%s  %s\n", time.Now().Format(time.TimeOnly), text)
	}
	return nil
}

// describeChange returns one line for a change of a key, or "" if e is no such change.
func describeChange(ctx context.Context, e api.Event, who *names) string {
	key, owner := cell(e.Value.Key, 48), none
	if e.Value.Owner != "" {
		owner = who.writer(ctx, e.Value)
	}
	switch {
	case e.Kind == api.EventPut:
		value := "(binary)"
		if e.Value.Text != nil {
			value = cell(*e.Value.Text, 48)
		}
		return fmt.Sprintf("put  %s  v%s  %s  %s", key, e.Value.Version, owner, value)
	case e.Kind == api.EventDel:
		version := e.Value.Version
		if version == 0 && e.Old != nil { // the value left no tombstone
			version = e.Old.Version
		}
		if note, undeleted := endingNotes[e.Cause]; undeleted {
			owner += "  " + note
		}
		return fmt.Sprintf("del  %s  v%s  %s", key, version, owner)
	case e.Kind == api.EventLost && e.Old != nil:
		winner := "a deletion by " + owner
		if !e.Value.Deleted {
			winner = quoted(e.Value, 24)
		}
		return fmt.Sprintf("lost %s  %s  %s lost to %s (%s)", key, who.writer(ctx, *e.Old), quoted(*e.Old, 24), winner, plain(e.Why))
	}
	return ""
}

// runFor runs argv for one change of the state and waits for it.
func (a *app) runFor(ctx context.Context, argv []string, e api.Event, env ...string) error {
	env = append(env, program.StateEnv(e.Kind, e.Value.Key, e.Value.Version.String(), e.Value.Owner)...)
	return a.runWatcher(ctx, argv, e.Value.Key, e.Value.Value, append(env, "P2PNODE_EVENT="+e.Kind)...)
}
