package flow

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	roundTrip = 40 * time.Millisecond
	late      = Slack + 3*roundTrip
	large     = 2*askBytes - 1
)

// sender has two links whose round trips are known.
type sender struct {
	Meter
	links [2]Link
	now   time.Time
}

func newSender() *sender {
	s := &sender{now: time.Unix(1e9, 0)}
	s.send(0, 0, roundTrip)
	s.send(1, 0, roundTrip)
	return s
}

func (s *sender) send(link, bytes int, took time.Duration) {
	l := &s.links[link]
	s.Sent(l, bytes, s.now)
	number := l.Ask(bytes, s.now)
	s.now = s.now.Add(took)
	s.Acknowledged(l, number, s.now)
}

func (s *sender) sendBoth(bytes int, took time.Duration) {
	s.send(0, bytes, took)
	s.send(1, bytes, took)
}

func TestWhenAnUplinkIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		before, eachSecond func(*sender)
		shortOfCPU         bool
		slowAfter          int // seconds; 0 is never
	}{
		"two links are late": {eachSecond: func(s *sender) { s.sendBoth(large, late) }, slowAfter: slowAfter},
		"a second link was late once": {
			before:     func(s *sender) { s.sendBoth(large, late) },
			eachSecond: func(s *sender) { s.send(0, large, late) },
			slowAfter:  slowAfter,
		},
		"one peer is slow":       {eachSecond: func(s *sender) { s.send(0, large, late) }},
		"small frames are late":  {eachSecond: func(s *sender) { s.sendBoth(askBytes, late) }},
		"packets are lost":       {eachSecond: func(s *sender) { s.sendBoth(large, Slack+2*roundTrip) }},
		"the node waits for CPU": {eachSecond: func(s *sender) { s.sendBoth(large, late) }, shortOfCPU: true},
		"a bulk load":            {eachSecond: func(s *sender) { s.sendBoth(fastRate, late) }},
		"some frames are on time": {eachSecond: func(s *sender) {
			s.sendBoth(large, late)
			s.send(0, large, roundTrip)
		}},
		"a large frame was on time": {
			before:     func(s *sender) { s.send(0, 4*askBytes, roundTrip) },
			eachSecond: func(s *sender) { s.sendBoth(large, late) },
			slowAfter:  slowAfter + 3,
		},
		"the writer has stopped": {before: func(s *sender) { s.sendBoth(large, late) }, eachSecond: func(*sender) {}},
		"answers come after their timeout": {slowAfter: slowAfter, eachSecond: func(s *sender) {
			for i := range s.links {
				l := &s.links[i]
				l.Ask(large, s.now)
				s.Acknowledged(l, l.Ask(large, s.now)-1, s.now)
			}
		}},
		"frames without an answer arrive": {eachSecond: func(s *sender) {
			for i := range s.links {
				s.links[i].Ask(large, s.now)
				s.Acknowledged(&s.links[i], 0, s.now)
			}
		}},
		"old answers are repeated": {before: func(s *sender) { s.sendBoth(large, roundTrip) }, eachSecond: func(s *sender) {
			for i := range s.links {
				s.Acknowledged(&s.links[i], 1, s.now)
			}
		}},
	} {
		s, after := newSender(), 0
		if c.before != nil {
			c.before(s)
		}
		for second := 1; second < 10 && after == 0; second++ {
			if c.eachSecond(s); s.JudgeUplink(c.shortOfCPU) {
				after = second
			}
		}
		require.Equal(t, c.slowAfter, after, name)
	}
}

func TestASilentLinkGetsOneFrameForEachTimeout(t *testing.T) {
	s := newSender()
	l := &s.links[0]
	l.Ask(large, s.now)
	require.Equal(t, s.now, s.SendAt(l, false, s.now))
	s.now = s.now.Add(AskTimeout)
	require.True(t, s.WantsAck(l, Frame{HasChanges: true}, s.now))
	number := l.Ask(0, s.now)
	require.Equal(t, s.now.Add(AskTimeout), s.SendAt(l, false, s.now))

	s.now = s.now.Add(roundTrip)
	s.Acknowledged(l, number, s.now)
	l.Ask(large, s.now)
	require.Equal(t, s.now, s.SendAt(l, false, s.now))
}

func TestALongerRouteIsMeasuredSoonOnABusyTopicAndIsNoQueue(t *testing.T) {
	s := newSender()
	l := &s.links[0]
	measure(l, &s.now, time.Hour, roundTrip)
	s.send(0, 0, roundTrip)
	s.now = s.now.Add(busySampleGap)
	require.False(t, l.WantsSample(s.now))
	l.Measure(true)
	require.True(t, l.WantsSample(s.now))

	l.Assume(10 * roundTrip)
	s.send(0, 0, 10*roundTrip)
	s.send(0, 0, 10*roundTrip)
	require.Zero(t, l.Queueing)
	require.False(t, l.WantsSample(s.now))
}
