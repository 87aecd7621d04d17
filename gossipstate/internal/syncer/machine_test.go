package syncer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// onMain is a node that is on the topic main, and has left the topic former.
type onMain struct{}

func (onMain) Topics() []string          { return []string{wire.Members, "main"} }
func (onMain) HasLeft(topic string) bool { return topic == "former" }

func wantsOf(topic string, owners ...byte) *wire.SyncFrame {
	wants := &wire.SyncWants{Topic: topic}
	for _, owner := range owners {
		wants.Wants = append(wants.Wants, wire.Want{Owner: wire.ID{owner}})
	}
	return &wire.SyncFrame{Wants: wants}
}

func itemsOf(more bool, owners ...byte) *wire.SyncFrame {
	items := &wire.SyncItems{Topic: "main", More: more}
	for _, owner := range owners {
		items.Items = append(items.Items, wire.Item{Owner: wire.ID{owner}})
	}
	return &wire.SyncFrame{Items: items}
}

func updateOf(topic string, owner byte) *wire.SyncFrame {
	return &wire.SyncFrame{Update: &wire.SyncUpdate{Topic: topic, Update: wire.Update{Digest: wire.Digest{Owner: wire.ID{owner}}}}}
}

// The sessions here have no Holder, so the test also shows that frames are checked without one.
func TestFramesAreCheckedInTheirOrder(t *testing.T) {
	type frames []*wire.SyncFrame
	serve := func(s *holder.Sync) *Machine { return Serve(s, onMain{}, false) }
	pull := func(s *holder.Sync) *Machine { return Pull(s, "main", wantsOf("main", 1, 3).Wants.Wants) }
	done := &wire.SyncFrame{Done: true}
	for name, c := range map[string]struct {
		begin  func(*holder.Sync) *Machine
		frames frames
		step   Step
		err    error // of the last frame
	}{
		"a request before the hello": {begin: AnswerHello, frames: frames{wantsOf("main", 1)}, err: wire.ErrMalformed},
		"a pull":                     {begin: serve, frames: frames{wantsOf("main", 1, 2)}, step: SendUpdates},
		"a repeated want":            {begin: serve, frames: frames{wantsOf("main", 1, 1)}, err: wire.ErrMalformed},
		"an unknown topic":           {begin: serve, frames: frames{wantsOf("other", 1)}, err: ErrUnexpectedFrame},
		"a topic that was left":      {begin: serve, frames: frames{wantsOf("former", 1)}, err: holder.ErrTopicLeft},
		"an update as a request":     {begin: serve, frames: frames{updateOf("main", 1)}, err: ErrUnexpectedFrame},
		"half a list":                {begin: serve, frames: frames{itemsOf(true, 1)}, step: Receive},
		"a list in two frames":       {begin: serve, frames: frames{itemsOf(true, 1), itemsOf(false, 2)}, step: Decide},
		"an unsorted list":           {begin: serve, frames: frames{itemsOf(true, 2), itemsOf(false, 1)}, err: wire.ErrMalformed},
		"an empty part of a list":    {begin: serve, frames: frames{itemsOf(true)}, err: wire.ErrMalformed},
		"requested updates":          {begin: pull, frames: frames{updateOf("main", 3), updateOf("main", 1), done}, step: Finished},
		"another owner's update":     {begin: pull, frames: frames{updateOf("main", 2)}, err: ErrUnexpectedFrame},
		"another topic's update":     {begin: pull, frames: frames{updateOf("other", 1)}, err: ErrUnexpectedFrame},
		"wants in answer to a pull":  {begin: pull, frames: frames{wantsOf("main", 1)}, err: ErrUnexpectedFrame},
		"keys in an access exchange": {begin: AnswerLists, frames: frames{wantsOf("main")}, err: ErrUnexpectedFrame},
	} {
		t.Run(name, func(t *testing.T) {
			m, last := c.begin(&holder.Sync{}), len(c.frames)-1
			for _, f := range c.frames[:last] {
				require.NoError(t, m.Receive(f))
			}
			require.ErrorIs(t, m.Receive(c.frames[last]), c.err)
			if _, step := m.Next(); c.err == nil {
				require.Equal(t, c.step, step)
			}
			require.False(t, m.Closed(), "a stream may end only between requests")
		})
	}
}

func TestASessionAnswersALimitedNumberOfRequests(t *testing.T) {
	m := Serve(&holder.Sync{}, onMain{}, false)
	for range MaxRequests {
		require.NoError(t, m.Receive(wantsOf("main")))
		m.UpdatesSent(false)
	}
	answers, step := m.Next()
	require.Len(t, answers, MaxRequests)
	require.Equal(t, Decide, step)
	require.ErrorIs(t, m.Decide(), wire.ErrTooLarge)
}
