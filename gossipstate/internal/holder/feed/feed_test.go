package feed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/contact"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder/statetest"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestAReaderIsAsCurrentAsItsSource(t *testing.T) {
	member, main := wire.ID{1}, []string{"main"}
	for name, c := range map[string]struct {
		theirs            contact.State
		view              contact.View
		lost, unpublished bool
		want              contact.State
	}{
		"a current member":    {theirs: contact.Current, want: contact.Current},
		"an empty member":     {theirs: contact.Empty, want: contact.Syncing},
		"a member cut off":    {theirs: contact.CutOff, want: contact.CutOff},
		"a lost connection":   {theirs: contact.Current, lost: true, want: contact.CutOff},
		"missed deletes":      {theirs: contact.Current, view: contact.View{Unreviewed: main}, want: contact.Syncing},
		"too little memory":   {theirs: contact.Current, view: contact.View{Incomplete: main}, want: contact.Syncing},
		"no longer published": {theirs: contact.Current, unpublished: true, want: contact.NotAdmitted},
	} {
		r := NewReader()
		r.Fetched(member, "main", c.theirs, time.Time{})
		if c.lost {
			r.Lost(member)
		}
		c.view.Admitted, c.view.Topics = true, main
		require.Equal(t, c.want, r.Contacts(&c.view, func(string) bool { return !c.unpublished })["main"].State, name)
	}
}

func TestMemberServesReadersOnlyPublishedState(t *testing.T) {
	writer, worker, main := wire.ID{1}, wire.ID{2}, statetest.New("main")
	statetest.Set(main, writer, "color", "red")
	statetest.Set(main, worker, "work/job", "private")
	served := map[string]*gossipstate.State{"main": main}
	m := Member{State: func(topic string) *gossipstate.State { return served[topic] }}
	want := func(topic string, owner wire.ID) wire.SyncFrame {
		return wire.SyncFrame{Wants: &wire.SyncWants{Topic: topic, Wants: []wire.Want{{Owner: owner}}}}
	}
	for name, c := range map[string]struct {
		request wire.SyncFrame
		frames  int // including done
		err     error
	}{
		"a copy":                    {request: want("main", writer), frames: 2},
		"a copy with a job":         {request: want("main", worker), frames: 1},
		"another topic":             {request: want("other", writer), err: errNotForReaders},
		"a review of another topic": {request: wire.SyncFrame{Review: &wire.SyncReview{Topic: "other"}}, err: errNotForReaders},
		"an offer":                  {request: wire.SyncFrame{Items: &wire.SyncItems{Topic: "main"}}, err: errNotForReaders},
	} {
		answer, err := m.Answer(&c.request)
		require.ErrorIs(t, err, c.err, name)
		require.Len(t, slices.Collect(answer.Frames()), c.frames, name)
	}
}

func TestALargeAnswerIsWholeUnlessItIsShortened(t *testing.T) {
	const keys = 3 * maxFeedEntries
	writer, main := wire.ID{1}, gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: "main", Large: true}))
	for i := range keys {
		statetest.Set(main, writer, fmt.Sprint("key/", i), "value")
	}
	m := Member{State: func(string) *gossipstate.State { return main }}
	answer, err := m.Answer(&wire.SyncFrame{Wants: &wire.SyncWants{Topic: "main", Wants: []wire.Want{{Owner: writer}}}})
	require.NoError(t, err)
	require.Positive(t, answer.Bulk())
	statetest.Set(main, writer, "later", "value")
	count := func(a Answer) (entries int, more bool) {
		for frame := range a.Frames() {
			if more = frame.More; frame.Update != nil {
				entries += len(frame.Update.Update.Entries)
			}
		}
		return entries, more
	}
	entries, more := count(answer)
	require.Equal(t, keys, entries)
	require.False(t, more)
	entries, more = count(answer.Shortened())
	require.Less(t, entries, 2*maxFeedEntries)
	require.True(t, more)
	require.Zero(t, answer.Shortened().Bulk())
}
