package fsm

import (
	"encoding/hex"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// clocks gives the time of some voters, counted from testTime.
type clocks map[byte]time.Duration

// daily takes a lock with a period of 24 hours, and releases it.
func (m machine) daily(name string, now clocks) Status {
	r := Request{Op: Acquire, Session: m.open(1), Name: name, OncePer: 24 * time.Hour}
	for voter, d := range now {
		r.Clocks = append(r.Clocks, Reading{peerOf(voter), testTime.Add(d)})
	}
	defer m.do(1, Request{Op: Close, Session: r.Session})
	return m.do(1, r).Status
}

func TestPeriodIsMeasuredDespiteWrongClocks(t *testing.T) {
	const h = time.Hour
	for name, c := range map[string]struct {
		now  clocks
		want Status
	}{
		"at once":                       {clocks{1: 0, 2: 100 * h, 3: -100 * h}, TooSoon},
		"only the fast voter answers":   {clocks{2: 101 * h}, TooSoon},
		"only the slow voter answers":   {clocks{3: -76 * h}, OK},
		"one clock jumps forward":       {clocks{1: 500 * h, 2: 101 * h, 3: -99 * h}, TooSoon},
		"one of two jumps forward":      {clocks{1: 500 * h, 2: 101 * h}, TooSoon},
		"one clock jumps back":          {clocks{1: 24 * h, 2: 24 * h, 3: -76 * h}, OK},
		"cron is a little early":        {clocks{1: 24*h - time.Minute}, OK},
		"cron is too early":             {clocks{1: 24*h - 61*time.Second}, TooSoon},
		"new voters, within the period": {clocks{4: h, 5: h}, TooSoon},
		"new voters, after the period":  {clocks{4: 24 * h, 5: 24 * h}, OK},
	} {
		m := machine{New()}
		require.Equal(t, OK, m.daily("job", clocks{1: 0, 2: 100 * h, 3: -100 * h}))
		restored, err := Restore(m.Snapshot())
		require.NoError(t, err)
		require.Equal(t, c.want, machine{restored}.daily("job", c.now), name)
	}
}

func TestClockThatIsSetBackCostsOnePeriod(t *testing.T) {
	m := machine{New()}
	require.Equal(t, OK, m.daily("job", clocks{1: 9000 * time.Hour}))
	require.Equal(t, TooSoon, m.daily("job", clocks{1: 0}))
	require.Equal(t, OK, m.daily("job", clocks{1: 24 * time.Hour}))
}

func TestPeriodsSurviveRecoveryAndAFullTable(t *testing.T) {
	m := machine{New()}
	for i := range MaxPeriods {
		require.Equal(t, OK, m.daily(strconv.Itoa(i), clocks{1: 0}))
	}
	m.Recover(m.Index() + 1)
	m.do(0, Request{Op: Resume})
	require.Equal(t, TooManyLocks, m.daily("more", clocks{1: time.Hour}))
	require.Equal(t, TooSoon, m.daily("0", clocks{1: time.Hour}))
	require.Equal(t, OK, m.daily("more", clocks{1: 24 * time.Hour}))
}

func TestOldBackupKeepsALaterPeriod(t *testing.T) {
	m := machine{New()}
	m.daily("job", clocks{1: 0})
	saved := Part{Of: m.Summary(Group{1})}
	m.daily("job", clocks{1: 24 * time.Hour})
	require.Equal(t, OK, m.Apply(m.Index()+1, Entry(peerOf(1), testTime, saved.Encode())).Reply.Status)
	require.Equal(t, TooSoon, m.daily("job", clocks{1: 25 * time.Hour}))
}

func TestHoldersNeverExceedAnyOfTheirLimits(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := machine{New()}
		sessions, newest := []uint64{0}, uint64(0)
		for range 30 {
			op := rapid.SampledFrom([]Op{Acquire, Acquire, Close, Grant, Break}).Draw(t, "op")
			r := Request{Op: op, Name: "x", Token: newest, Session: rapid.SampledFrom(sessions).Draw(t, "session")}
			if op == Acquire {
				r.Session, r.Limit = m.open(1), rapid.IntRange(1, 4).Draw(t, "limit")
				r.Value, sessions = []byte{byte(r.Limit)}, append(sessions, r.Session)
			}
			if reply := m.do(1, r); op == Acquire {
				require.Equal(t, m.Claim(peerOf(1), r.Session, "x"), reply.Status)
			}
			holders := m.Holders("x")
			for i, h := range holders {
				require.LessOrEqual(t, len(holders), int(h.Value[0]))
				require.True(t, i == 0 || holders[i-1].Token < h.Token)
				newest = h.Token
			}
			var err error
			m.State, err = Restore(m.Snapshot())
			require.NoError(t, err)
			require.Equal(t, holders, m.Holders("x"))
		}
	})
}

func TestSharedHoldersCountTowardsMaxLocks(t *testing.T) {
	m := machine{New()}
	acquire := func(i int) Status {
		return m.do(byte(i), Request{Op: Acquire, Session: m.open(byte(i)), Name: strconv.Itoa(i % 3), Limit: MaxLimit}).Status
	}
	for i := range MaxLocks {
		require.Equal(t, OK, acquire(i))
	}
	require.Equal(t, TooManyLocks, acquire(0))
}

func TestConditionalAcquireVector(t *testing.T) {
	r := Request{Op: Acquire, Session: 5, Name: "job", Value: []byte("v"), Wait: time.Second, Limit: 2, OncePer: time.Minute}
	require.Equal(t, "0d05036a6f62017600e80702e0d40300", hex.EncodeToString(r.Encode()))
}
