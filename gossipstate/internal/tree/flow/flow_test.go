package flow

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/puretest"
)

func TestPure(t *testing.T) { puretest.Check(t, ".") }

// exchange requests an acknowledgement on l, and delivers it after roundTrip.
func exchange(m *Meter, l *Link, now *time.Time, roundTrip time.Duration) {
	l.Sent(*now)
	number := l.Ask(*now)
	*now = now.Add(roundTrip)
	m.Acknowledged(l, number, *now)
}

func TestDistanceIsNotQueueing(t *testing.T) {
	const far = 300 * time.Millisecond
	l, now := &Link{}, time.Unix(1e9, 0)
	m := &Meter{Sample: []*Link{l}}
	_, measured := l.RoundTrip()
	require.False(t, measured)

	for range 20 {
		exchange(m, l, &now, far)
	}
	roundTrip, _ := l.RoundTrip()
	require.Equal(t, far, roundTrip)
	require.Zero(t, m.Queueing(now))

	exchange(m, l, &now, 3*far)
	require.Zero(t, m.Queueing(now), "one retransmission is not a queue")
	for range 10 {
		exchange(m, l, &now, 2*far)
	}
	require.Positive(t, m.Overload(now))
}

func TestLinkWaitsWhileItsAcknowledgementIsOverdue(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	m, l, now := &Meter{}, &Link{}, time.Unix(1e9, 0)
	exchange(m, l, &now, roundTrip)
	l.Ask(now)
	inTime, overdue := now.Add(roundTrip+Slack), now.Add(roundTrip+2*Slack)
	require.False(t, m.SendAt(l, inTime).After(inTime))
	require.Equal(t, now.Add(AskTimeout), m.SendAt(l, overdue))
}
