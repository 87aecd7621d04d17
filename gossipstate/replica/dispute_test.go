package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// An older write with a higher version returns from a partition. The writer of the newer value keeps showing that while it asks a
// peer which cannot answer, although all digests are equal.
func TestAskReportsAHolderThatDisputesAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		writer, judge, away := c.start(), c.start(), c.start()
		c.connect(writer, judge)
		for range 3 {
			away.set(t, "limit", "older")
		}
		time.Sleep(10 * time.Second)
		writer.set(t, "limit", "newer")
		c.settle()
		judge.lose()
		c.connect(away, writer)
		within(t, time.Second, "the digests are equal", func() bool {
			return away.digest(t, "main", away.self) == writer.digest(t, "main", away.self)
		})
		require.Equal(t, "newer", writer.get(t, "limit"))

		disputed := func() (own, reported bool) {
			d, err := writer.topic(t).Digest(t.Context())
			require.NoError(t, err)
			answer := away.topic(t).ask(t.Context(), writer.self)
			require.NoError(t, answer.Err)
			return d.Disputed, answer.Digest.Disputed
		}
		own, reported := disputed()
		require.True(t, own)
		require.True(t, reported)

		within(t, time.Minute, "the dispute ends", func() bool { return writer.get(t, "limit") == "older" })
		own, reported = disputed()
		require.False(t, own)
		require.False(t, reported)
	})
}
