package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestIfWriteRefusesAConcurrentWriteWithTheSameClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.start(), c.start()
		lost, won := a.set(t, "k", "from a").Value, b.set(t, "k", "from b").Value
		require.Equal(t, lost.Clock, won.Clock)
		c.connect(a, b)
		within(t, time.Minute, "both nodes have one value", func() bool { return a.get(t, "k") == b.get(t, "k") })
		if a.get(t, "k") == "from a" {
			a, lost, won = b, won, lost
		}

		var conflict *ConflictError
		stale := WriteOptions{IfWrite: lost.WriteID()}
		_, err := a.topic(t).Set(t.Context(), "k", nil, stale)
		require.ErrorAs(t, err, &conflict)
		_, err = a.topic(t).Delete(t.Context(), "k", stale)
		require.ErrorAs(t, err, &conflict)
		require.Equal(t, string(won.Value), a.get(t, "k"))

		deleted, err := a.topic(t).Delete(t.Context(), "k", WriteOptions{IfWrite: won.WriteID()})
		require.NoError(t, err)
		_, err = a.topic(t).Set(t.Context(), "k", nil, WriteOptions{IfWrite: deleted.Value.WriteID()})
		require.ErrorAs(t, err, &conflict, "an absent key holds no write")
	})
}

func TestWriteIDSurvivesOnlyAnAdoption(t *testing.T) {
	t.Parallel()
	original := Value{Key: "k", Owner: "a", Clock: 2, Version: 7, Value: []byte("v"), Written: time.UnixMilli(1)}
	adopted := original
	adopted.Owner, adopted.Author, adopted.Version = "b", "a", 90
	require.Equal(t, original.WriteID(), adopted.WriteID())
	for field, change := range map[string]func(*Value){
		"owner":        func(v *Value) { v.Owner = "b" },
		"clock":        func(v *Value) { v.Clock++ },
		"value":        func(v *Value) { v.Value = []byte("w") },
		"content type": func(v *Value) { v.ContentType = "text/plain" },
		"written":      func(v *Value) { v.Written = time.UnixMilli(2) },
		"expires":      func(v *Value) { v.Expires = time.UnixMilli(2) },
	} {
		other := original
		change(&other)
		require.NotEqual(t, original.WriteID(), other.WriteID(), field)
	}
}
