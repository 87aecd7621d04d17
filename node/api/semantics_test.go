package api_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// model reconstructs a topic from its events, whether they come from the library or the API.
type model struct {
	live   map[string]string // value by owner and key
	told   []string          // changes since synced, with their IDs
	synced bool
}

// take applies one event, and checks that the event's old value matches the model.
func (m *model) take(t *testing.T, kind string, id uint64, c Change) {
	key := c.Value.Owner + " " + c.Value.Key
	if !strings.HasPrefix(c.Value.Key, "~/") {
		key = c.Value.Key
	}
	old := ""
	if c.Old != nil {
		old = string(c.Old.Value)
	}
	if m.synced && kind != EventSynced {
		m.told = append(m.told, fmt.Sprintf("%d %s %s=%s before %q %s v%d", id, kind, key, c.Value.Value, old, c.Cause, c.Value.Version))
	}
	switch kind {
	case EventSynced:
		m.synced = true
	case EventPut:
		require.Equal(t, m.live[key], old)
		m.live[key] = string(c.Value.Value)
	case EventDel:
		require.Equal(t, m.live[key], old)
		delete(m.live, key)
	}
}

func changeOf(e replica.Event) Change { return whitebox.ChangeOf(e).(Change) }

// eventName maps the library's event kinds to the API's event names.
var eventName = map[replica.EventKind]string{
	replica.Put: EventPut, replica.Deleted: EventDel, replica.Lost: EventLost, replica.Synced: EventSynced,
}

// receive returns the next value from c. It fails the test if ctx ends first.
func receive[T any](ctx context.Context, t *testing.T, c <-chan T) (next T) {
	t.Helper()
	select {
	case next = <-c:
	case <-ctx.Done():
		require.NoError(t, ctx.Err())
	}
	return next
}

// The library's Watch and the API's stream must report the same events with the same IDs, even though their consumers
// write while they read, and the stream is interrupted and resumed.
func TestLibraryWatchAndAPIStreamReportTheSameEvents(t *testing.T) {
	t.Parallel()
	const asks = 12
	n, client, _ := realNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // expires only if events are lost; generous because about 250 writes wait for the disk
	defer cancel()
	topic, err := n.Topic("main")
	require.NoError(t, err)
	library, stream := model{live: map[string]string{}}, model{live: map[string]string{}}
	synced, answered, ended := make(chan string, 2), make(chan string, 2*asks), make(chan error, 2)
	// step reacts to one event from inside the watch loop, where any call is allowed. It reports whether the event was
	// the last.
	step := func(who string, m *model, kind string, v *Value, write func(key string) error) (last bool, err error) {
		switch {
		case kind == EventSynced && len(m.told) == 0:
			synced <- who
		case kind == EventPut && strings.HasPrefix(v.Key, "ask/"):
			err = write(who + "/" + v.Key)
			answered <- who
		}
		return kind == EventPut && v.Key == "end", err
	}
	go func() {
		ended <- func() error {
			for e, err := range topic.Watch(ctx, "") {
				if err != nil {
					return err
				}
				c := changeOf(e)
				library.take(t, eventName[e.Kind], e.Seq, c)
				last, err := step("library", &library, eventName[e.Kind], &c.Value, func(key string) error {
					_, err := topic.Set(ctx, key, []byte("x"), replica.WriteOptions{})
					return err
				})
				if last || err != nil {
					return err
				}
			}
			return errors.New("the loop has ended")
		}()
	}()
	go func() {
		ended <- func() error {
			o, left := WatchOptions{Initial: true}, 0
			for {
				for e, err := range client.WatchState(ctx, o) {
					if err != nil {
						return err
					}
					if e.Kind == EventGap {
						return errors.New("a gap")
					}
					stream.take(t, e.Kind, uint64(e.ID), e.Change)
					last, err := step("stream", &stream, e.Kind, &e.Value, func(key string) error {
						_, err := client.Set(ctx, key, []byte("x"), WriteOptions{})
						return err
					})
					if last || err != nil {
						return err
					}
					if len(stream.told) >= 40*(left+1) { // disconnect every 40 events
						left++
						o = WatchOptions{Since: new(uint64(e.ID))}
						break
					}
				}
				if ctx.Err() != nil {
					return ctx.Err()
				}
			}
		}()
	}()
	require.ElementsMatch(t, []string{"library", "stream"}, []string{receive(ctx, t, synced), receive(ctx, t, synced)})
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range 20 * asks {
		key := fmt.Sprintf("%s%d", []string{"k/", "~/"}[rng.IntN(2)], rng.IntN(6))
		var err error
		if rng.IntN(3) == 0 {
			_, err = client.Delete(ctx, key, WriteOptions{})
		} else {
			_, err = client.Set(ctx, key, fmt.Append(nil, i), WriteOptions{})
		}
		if err != nil {
			require.Equal(t, node.CodeNotFound, codeOf(t, err))
		}
		if i%20 == 0 {
			set(t, client, fmt.Sprintf("ask/%d", i/20), "?")
			receive(ctx, t, answered)
			receive(ctx, t, answered)
		}
	}
	set(t, client, "end", "")
	require.NoError(t, receive(ctx, t, ended))
	require.NoError(t, receive(ctx, t, ended))
	require.Greater(t, len(stream.told), 150)
	require.Equal(t, library.told, stream.told)
	require.Equal(t, library.live, stream.live)
	all, err := client.List(ctx, ListOptions{})
	require.NoError(t, err)
	listed := model{live: map[string]string{}}
	for _, v := range all {
		listed.take(t, EventPut, 0, Change{Value: v})
	}
	require.Equal(t, listed.live, stream.live)
}
