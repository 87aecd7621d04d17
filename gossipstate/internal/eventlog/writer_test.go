package eventlog

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

var epoch = time.UnixMilli(1_800_000_000_000)

// author returns the ID whose first byte is i+1.
func author(i int) gossipstate.ID { return gossipstate.ID{byte(i + 1), byte((i + 1) >> 8)} }

func apply(entries map[string]gossipstate.Mutation, c Commit) {
	for _, m := range c.Mutations {
		if entries[m.Key] = m; m.Delete {
			delete(entries, m.Key)
		}
	}
}

// sender is a Writer with the keys that it has written.
type sender struct {
	*Writer
	snapshot
}

func newSender() *sender {
	return &sender{NewWriter(time.Hour), snapshot{entries: map[string]gossipstate.Mutation{}}}
}

func (s *sender) send(now time.Time, causes []ID, messages ...Message) Commit {
	c := s.Append(s.values(), 1, messages, causes, now)
	apply(s.entries, c)
	s.Committed(c)
	return c
}

func TestTheWindowIsBoundedAndKeepsYoungSegments(t *testing.T) {
	for _, size := range []int{100, 1000, 5000, MaxPayload} {
		s, logs, now := newSender(), NewLogs(), epoch
		reader := NewSequencer(logs, Cursor{})
		batch := slices.Repeat([]Message{{Name: "m", Payload: make([]byte, size)}}, 400)
		var sentAt []time.Time
		for range 40 {
			c := s.send(now, nil, batch...)
			if len(c.Positions) == 0 {
				require.True(t, c.Retry.After(now))
				now = c.Retry
				continue
			}
			sentAt = append(sentAt, slices.Repeat([]time.Time{now}, len(c.Positions))...)
			require.Zero(t, logs.Update(author(0), s.values(), now))
			deliveries, _ := reader.Next(now, 1000)
			require.Len(t, deliveries, len(c.Positions))
			bytes := 0
			for _, m := range s.entries {
				bytes += len(m.Value)
			}
			require.LessOrEqual(t, bytes-len(s.entries[Prefix].Value), maxWindow)
			require.LessOrEqual(t, len(s.entries), maxSegments+1)
			if dropped := logs.Oldest().Position(author(0)).Seq; dropped > 0 {
				require.GreaterOrEqual(t, now.Sub(sentAt[dropped-1]), minAge)
			}
		}
		require.Less(t, logs.Retained(Cursor{}), len(sentAt), "the window never filled")
	}
}

func TestASlowAuthorsEventsExpire(t *testing.T) {
	s := newSender()
	for minute := range 100 {
		s.send(epoch.Add(time.Duration(minute)*time.Minute), nil, Message{Name: "m"})
	}
	require.EqualValues(t, epoch.Add(74*time.Minute).UnixMilli(), s.entries[keyOf(0)].Expires, "appending postponed the expiry by over a quarter")
	require.Zero(t, s.entries[Prefix].Expires)
}

func TestSettingTheClockBackDoesNotBlockTheAuthor(t *testing.T) {
	s, m := newSender(), Message{Name: "m", Payload: make([]byte, MaxPayload)}
	for s.send(epoch, nil, m).Retry.IsZero() {
	}
	require.Len(t, s.send(epoch.Add(-time.Hour), nil, m).Positions, 1)
}

func TestTheLargestEventFitsBehindAnOpenSegment(t *testing.T) {
	var causes []ID
	for i := range MaxCauses {
		causes = append(causes, ID{author(i), Position{1, 1}})
	}
	slices.SortFunc(causes, byAuthor)
	s := newSender()
	s.send(epoch, nil, Message{Name: "m", Payload: make([]byte, segmentFill-30)})
	c := s.send(epoch, causes, Message{Name: string(slices.Repeat([]byte("n"), 64)), Order: Causal, Payload: make([]byte, MaxPayload)})
	seg, err := decodeSegment(0, c.Mutations[0].Value)
	require.NoError(t, err)
	require.Equal(t, causes, seg.event(author(0), 1).Causes)
}

func TestAConversationNeedsOneCausePerEvent(t *testing.T) {
	logs, senders := NewLogs(), []*sender{newSender(), newSender(), newSender(), newSender()}
	reader := NewSequencer(logs, Cursor{})
	var frontier Frontier
	var previous []ID
	for turn := range 12 {
		i := turn % len(senders)
		causes := frontier.Causes(author(i), logs)
		require.Equal(t, previous, causes)
		c := senders[i].send(epoch, causes, Message{Name: "m", Order: Causal})
		previous = []ID{{author(i), c.Positions[0]}}
		logs.Update(author(i), senders[i].values(), epoch)
		deliveries, _ := reader.Next(epoch, 10)
		frontier.Add(deliveries[0])
	}
}
