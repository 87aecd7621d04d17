package disk

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// fixture is a Disk of a node that holds no copies. The test commits its batches.
type fixture struct {
	*Disk
	file    *store.Store
	batches []Batch
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	self := gossipstate.ID{9}
	file, _, err := store.Open(filepath.Join(t.TempDir(), "state.db"), time.Now())
	require.NoError(t, err)
	t.Cleanup(func() { file.Close() })
	table, err := liveness.New(liveness.DefaultConfig(), self, time.Now())
	require.NoError(t, err)
	state := gossipstate.New(gossipstate.DefaultConfig(wire.Domain{Network: "test", Topic: "main"}))
	f := &fixture{file: file}
	f.Disk, err = Open(file, Node{
		Self: self, Table: table, Now: time.Now,
		State:       func(string) *gossipstate.State { return state },
		SaveRecords: func() error { return nil },
		MustSave:    func() bool { return false },
		Await:       func(write func() error) error { return write() },
		Write:       func(b Batch) { f.batches = append(f.batches, b) },
		Failed:      func(string) {},
	})
	require.NoError(t, err)
	return f
}

func TestAFailedBatchDoesNotOvertakeNewerChanges(t *testing.T) {
	d, now := newFixture(t), time.Now()
	owner, other := gossipstate.ID{1}, gossipstate.ID{2}
	d.Note(store.Note{Owner: owner, Forgotten: &store.Forgotten{Generation: 1, Version: 1, Since: now}})
	d.Rewrite("main", other)
	d.Flush(now)
	d.Note(store.Note{Owner: owner, Drop: true})
	d.Flush(now)
	require.Len(t, d.batches, 1, "one at a time")
	d.Written(d.batches[0], errors.New("no space"))
	require.True(t, d.notes[copyKey{"", owner}].Drop, "the newer note stays")
	require.Contains(t, d.changed, copyKey{"main", other})

	d.Flush(now)
	d.Written(d.batches[1], d.batches[1].Commit(d.file))
	notes, damaged, err := d.file.Notes("")
	require.NoError(t, err)
	require.Empty(t, notes)
	require.Empty(t, damaged)
	require.False(t, d.Pending())
}

func TestAfterAFailedOwnWriteTheWholeCopyIsReplaced(t *testing.T) {
	d := newFixture(t)
	require.NoError(t, d.file.Close())
	require.Error(t, d.commitOwn(store.Write{Topic: "main", Owner: d.node.Self}, time.Now()))
	require.True(t, d.changed[copyKey{"main", d.node.Self}].reset, "part of the write may be on disk")
}

func TestABatchIsWrittenInPieces(t *testing.T) {
	small, large := store.Write{}, store.Write{Put: make([]gossipstate.Entry, 20)}
	for i := range large.Put {
		large.Put[i] = gossipstate.Entry{Key: fmt.Sprint(i), Value: make([]byte, wire.MaxValue)}
	}
	require.Equal(t, 3, pieceOf([]store.Write{small, small, small}))
	require.Equal(t, pieceCount, pieceOf(make([]store.Write, 1000)))
	require.Equal(t, 1, pieceOf([]store.Write{large, small}), "one owner is never divided")
	require.Equal(t, 2, pieceOf([]store.Write{small, large, small}))
}
