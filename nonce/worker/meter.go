package worker

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	rateWindow = 10 * time.Second // period over which a rate is averaged
	minSample  = rateWindow / 100 // minimum interval between samples, which bounds their number
)

// meter counts nonces and reports their rate over the last rateWindow. It is safe for concurrent use.
type meter struct {
	tried atomic.Uint64

	mu      sync.Mutex
	samples []sample // oldest first, starting with the newest that is at least rateWindow old, or with the start of work
}

type sample struct {
	at    time.Time
	tried uint64
}

// sample records the count at now. It is called at least once a second while there is work.
func (m *meter) sample(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.samples); n > 0 {
		pause := now.Sub(m.samples[n-1].at)
		if pause < minSample {
			return
		}
		if pause >= rateWindow {
			m.samples = nil
		}
	}
	m.samples = append(m.samples, sample{at: now, tried: m.tried.Load()})
	for len(m.samples) > 1 && now.Sub(m.samples[1].at) >= rateWindow {
		m.samples = m.samples[1:]
	}
}

// rate returns the nonces per second up to now. It is 0 before the first sample, and from rateWindow after the last.
func (m *meter) rate(now time.Time) float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := 0
	for i+1 < len(m.samples) && now.Sub(m.samples[i+1].at) >= rateWindow {
		i++
	}
	if n := len(m.samples); n == 0 || now.Sub(m.samples[n-1].at) >= rateWindow {
		return 0
	}
	seconds := now.Sub(m.samples[i].at).Seconds()
	if seconds <= 0 {
		return 0
	}
	return float64(m.tried.Load()-m.samples[i].tried) / seconds
}
