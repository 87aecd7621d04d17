package edge

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// thin offers messages at equal intervals. It returns those that leave, and the longest time for which one was held.
func thin(spans []span, every time.Duration) (sent []span, longest time.Duration) {
	ts, index := thinner{}, map[*delivery]int{}
	now, releaseAt := epoch, time.Time{}
	leave := func(due []*delivery, at time.Time) {
		for _, d := range due {
			sent, longest = append(sent, spans[index[d]]), max(longest, at.Sub(epoch)-time.Duration(index[d])*every)
		}
	}
	release := func(at time.Time) {
		due, next := ts.release(at)
		leave(due, at)
		releaseAt = next
	}
	for i, s := range spans {
		if !releaseAt.IsZero() && releaseAt.Before(now) {
			release(releaseAt)
		}
		d := deliveryOf(0, 0)
		index[d] = i
		leave(ts.offer(d, s, now), now)
		release(now)
		now = now.Add(every)
	}
	if !releaseAt.IsZero() {
		release(releaseAt)
	}
	return sent, longest
}

// repeating returns the messages of a writer that repeats so many earlier changes in each.
func repeating(count, repeats wire.Version) (spans []span) {
	for v := range count {
		spans = append(spans, span{from: v - min(v, repeats), to: v + 1})
	}
	return spans
}

func TestMessagesThatRepeatAWindowAreThinnedToTheRateOfBatches(t *testing.T) {
	sent, longest := thin(repeating(200, 9), 5*time.Millisecond)
	require.Len(t, sent, 1+policy.RumorRate)
	require.Less(t, longest, policy.PublishEvery)
}

func TestMessagesWithoutRepeatsLeaveAtOnce(t *testing.T) {
	spans := repeating(200, 0)
	sent, longest := thin(spans, 5*time.Millisecond)
	require.Equal(t, spans, sent)
	require.Zero(t, longest)
}

func TestThinningLosesNoChange(t *testing.T) {
	type change struct {
		generation wire.Generation
		version    wire.Version
	}
	changesOf := func(spans []span) map[change]bool {
		all := map[change]bool{}
		for _, s := range spans {
			for v := s.from; v < s.to; v++ {
				all[change{s.generation, v + 1}] = true
			}
		}
		return all
	}
	rapid.Check(t, func(t *rapid.T) {
		var spans, news []span // news are without the repeats
		var last span
		for range rapid.IntRange(1, 40).Draw(t, "messages") {
			s := span{generation: last.generation, from: last.to, to: last.to + wire.Version(rapid.IntRange(1, 3).Draw(t, "changes"))}
			switch rapid.IntRange(0, 9).Draw(t, "kind") {
			case 0:
				s.generation++
			case 1: // an announcement
				s.from = s.to
			}
			news = append(news, s)
			if s.from < s.to {
				s.from -= min(s.from, wire.Version(rapid.IntRange(0, 12).Draw(t, "repeats")))
			}
			spans, last = append(spans, s), s
		}
		sent, longest := thin(spans, time.Duration(rapid.IntRange(1, 80).Draw(t, "ms"))*time.Millisecond)
		require.Subset(t, changesOf(sent), changesOf(news))
		require.Equal(t, last, sent[len(sent)-1])
		require.LessOrEqual(t, longest, policy.PublishEvery)
	})
}
