package contact

import (
	"io"
	"runtime"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func startMonitor(t *testing.T, record []byte, held ...string) *Monitor {
	table, err := liveness.New(liveness.DefaultConfig(), wire.ID{}, time.Unix(0, 0))
	require.NoError(t, err)
	m := NewMonitor(Node{Table: table})
	m.Start(record, held)
	return m
}

func TestDecisionIsDueAfterAChangeOrABeatInterval(t *testing.T) {
	decided := time.Unix(100, 0)
	m := startMonitor(t, nil)
	m.Decided(&View{Now: decided, Members: make([]Member, 100)}, nil)
	m.Rest(time.Second, decided)
	for name, c := range map[string]struct {
		after      time.Duration
		membership uint64
		neighbours int
		due        bool
	}{
		"too soon for so many members": {after: 50 * time.Millisecond, membership: 1},
		"nothing has changed":          {after: 500 * time.Millisecond},
		"the members have changed":     {after: 500 * time.Millisecond, membership: 1, due: true},
		"a new neighbour":              {after: 500 * time.Millisecond, neighbours: 1, due: true},
		"the next beat":                {after: time.Second, due: true},
	} {
		require.Equal(t, c.due, m.Due(c.membership, c.neighbours, decided.Add(c.after)), name)
	}
}

func TestContactRecordIsWrittenOnceAndSurvivesARestart(t *testing.T) {
	m := startMonitor(t, nil, "main")
	m.NoteTopics(1, func() map[string]bool { return map[string]bool{"former": true} })
	require.ErrorIs(t, m.Save(func([]byte) error { return io.ErrShortWrite }), io.ErrShortWrite)
	var written [][]byte
	for range 2 {
		require.NoError(t, m.Save(func(record []byte) error {
			written = append(written, record)
			return nil
		}))
	}
	require.Len(t, written, 1)

	restarted := startMonitor(t, written[0])
	require.Equal(t, []string{"main"}, restarted.Memory().Held)
	require.Equal(t, []string{"former"}, restarted.Abandoned(nil))
}

func TestShrinkReleasesTheListOfMembers(t *testing.T) {
	m := startMonitor(t, nil)
	m.members = make([]Member, 1000)
	list := weak.Make(&m.members[0])
	m.Update(View{Admitted: true, Members: m.members, Topics: []string{wire.Members}, Holds: func(wire.ID, string) bool { return true }})
	m.Shrink()
	runtime.GC()
	require.Nil(t, list.Value())
	runtime.KeepAlive(m)
}
