package policy

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// writeInTurn commits for ten seconds to each topic in turn, while a receiver needs batches. It returns the messages a second and the
// sorted waits of the second half.
func writeInTurn(topics int, every time.Duration, bytes int) (rate int, waits []time.Duration) {
	const half = 5 * time.Second
	var sharing Sharing
	start := time.Unix(1_800_000_000, 0)
	batches, written := make([]Batch, topics), make([][]time.Duration, topics)
	for at := time.Duration(0); at < 2*half; at += time.Millisecond {
		now := start.Add(at)
		if at%every == 0 {
			topic := int(at/every) % topics
			batches[topic].Add(bytes, now)
			written[topic] = append(written[topic], at)
		}
		for topic := range batches {
			if len(written[topic]) == 0 || sharing.Delays(&batches[topic], now) {
				continue
			}
			if at >= half {
				rate++
				for _, commit := range written[topic] {
					waits = append(waits, at-commit)
				}
			}
			sharing.Sent(batches[topic].Bytes, now)
			batches[topic].Clear()
			written[topic] = nil
		}
	}
	slices.Sort(waits)
	return rate / int(half.Seconds()), waits
}

func TestChangesOnManyTopicsShareTheRateAndMostDoNotWait(t *testing.T) {
	rate, waits := writeInTurn(16, 10*time.Millisecond, 40)
	require.InDelta(t, SharedRate, rate, 3)
	require.Zero(t, waits[len(waits)/2])
	require.LessOrEqual(t, slices.Max(waits), maxBatchWait)
}

func TestChangesDoNotWaitWithoutAGain(t *testing.T) {
	for name, c := range map[string]struct {
		topics int
		every  time.Duration
		bytes  int
	}{
		"few messages":           {4, 20 * time.Millisecond, 40},
		"large values":           {16, 10 * time.Millisecond, SteadyBytes},
		"rare on all its topics": {64, 10 * time.Millisecond, 40},
	} {
		_, waits := writeInTurn(c.topics, c.every, c.bytes)
		require.Zero(t, slices.Max(waits), name)
	}
}

func TestLargerValuesShareMessagesAtALowerRate(t *testing.T) {
	rate, waits := writeInTurn(1, 33*time.Millisecond, 1000)
	require.InDelta(t, 30/FullBatch, rate, 1)
	require.Less(t, slices.Max(waits), longBatch)
}

func TestABatchingWindowEndsOnceAMessageIsLarge(t *testing.T) {
	for bytes, want := range map[int]time.Duration{16: PublishEvery, 1024: 20 * time.Millisecond} {
		var b Batch
		now := time.Unix(1_800_000_000, 0)
		for range 2 {
			b.Clear()
			for range 4 {
				now = now.Add(5 * time.Millisecond)
				b.Add(bytes, now)
			}
		}
		require.Equal(t, want, b.FillTime())
	}
}
