package disk

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// transactions is a Store that only lists its transactions. Copies are named by their topics.
type transactions struct {
	Store
	list []string
	err  error
}

func (s *transactions) Commit(writes []store.Write) error {
	var topics []string
	for _, w := range writes {
		topics = append(topics, w.Topic)
	}
	s.list = append(s.list, fmt.Sprint(topics))
	return s.err
}

func (s *transactions) SetLocal(name string, _ []byte) error {
	s.list = append(s.list, name)
	return s.err
}

func newListingFixture(t *testing.T) (*fixture, *transactions) {
	f, st := newFixture(t), &transactions{}
	f.store = st
	return f, st
}

func (f *fixture) receive(key string) {
	f.Changed("main", gossipstate.ID{1}, &gossipstate.Result{Changed: []*gossipstate.Entry{{Key: key}}})
}

// storesBatchFor writes key on main, and reports whether a batch was stored with it.
func (f *fixture) storesBatchFor(t *testing.T, key string) bool {
	t.Helper()
	before := f.unstored.taken
	require.NoError(t, f.set(key))
	return f.unstored.taken > before
}

func (f *fixture) set(key string) error {
	return f.commitOwn(store.Write{Topic: "main", Owner: f.node.Self, Put: []gossipstate.Entry{{Key: key}}}, time.Now())
}

func TestOnlyAWriteThatReplacesAnUnstoredEntryStoresABatch(t *testing.T) {
	d, _ := newListingFixture(t)
	d.receive("k")
	d.receive("~/owned")
	require.False(t, d.storesBatchFor(t, "other"))
	require.False(t, d.storesBatchFor(t, "~/owned"))
	require.True(t, d.storesBatchFor(t, "k"))
	require.False(t, d.Pending())
	require.False(t, d.storesBatchFor(t, "k"))
}

func TestAnEntryThatArrivesDuringABatchIsStillUnstored(t *testing.T) {
	d, st := newListingFixture(t)
	d.receive("early")
	d.receive("both")
	d.Flush(time.Now())
	d.receive("both")
	d.Written(d.batches[0], d.batches[0].Commit(st))
	require.False(t, d.storesBatchFor(t, "early"))
	require.True(t, d.storesBatchFor(t, "both"))
}

func TestAWriteFailsUntilTheEntryThatItReplacesIsStored(t *testing.T) {
	d, st := newListingFixture(t)
	noSpace := errors.New("no space")
	d.receive("k")
	d.Flush(time.Now())
	d.node.Finish = func() error { return noSpace }
	require.ErrorIs(t, d.set("k"), noSpace)
	require.Empty(t, st.list, "it does not overtake the batch in progress")

	d.Written(d.batches[0], noSpace)
	st.err = noSpace
	require.ErrorIs(t, d.set("k"), noSpace)
	st.err = nil
	require.True(t, d.storesBatchFor(t, "k"))
}

func TestBeyondTheBoundEverySharedKeyCountsAsUnstored(t *testing.T) {
	d, _ := newListingFixture(t)
	for i := range maxUnstoredKeys + 10 {
		d.receive(fmt.Sprint(i))
	}
	require.Len(t, d.unstored.batchOf, maxUnstoredKeys)
	require.False(t, d.storesBatchFor(t, "~/owned"))
	require.True(t, d.storesBatchFor(t, fmt.Sprint(maxUnstoredKeys+5)))
	require.False(t, d.storesBatchFor(t, "0"))
}

func TestAWriteSharesOnlyTheLastTransactionOfItsBatch(t *testing.T) {
	copyOn := func(topic string) []store.Write { return []store.Write{{Topic: topic}} }
	for name, c := range map[string]struct {
		batch Batch
		want  []string
	}{
		"copies":  {Batch{writes: copyOn("a"), givingUp: copyOn("b")}, []string{"[a b own]"}},
		"records": {Batch{writes: copyOn("a"), records: map[string][]byte{"marks": nil}}, []string{"[a]", "marks", "[own]"}},
		"drops":   {Batch{givingUp: copyOn("a"), drops: copyOn("b")}, []string{"[a]", "[b]", "[own]"}},
	} {
		st := &transactions{}
		require.NoError(t, c.batch.commitBefore(st, store.Write{Topic: "own"}))
		require.Equal(t, c.want, st.list, name)
	}
}
