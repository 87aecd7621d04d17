// This file measures transfers.

package policy

import "time"

const (
	// MaxUpdate is the size of the parts in which a copy is sent, unless one entry is larger. A broken connection loses at most one.
	MaxUpdate = 24 << 10
	// ProgressBytes is the least that a stream must move within its timeout.
	ProgressBytes = 2 << 10
	// TransferTurn is how long one side sends updates in a session. The receiver may then find a faster peer. Guess.
	TransferTurn = 10 * time.Second
	// SlowRate is the rate, in bytes per second, below which bytes cost more than round trips and CPU time. Guess.
	SlowRate = 1 << 20

	// slowAfter is how long a transfer runs before its rate means anything. Guess.
	slowAfter = 500 * time.Millisecond
	// flowIdle is how long after its last progress a transfer counts as running. Losses stall a full link for seconds.
	flowIdle = SyncTimeout * 3 / 4
)

// Flow measures one transfer.
type Flow struct {
	Start, Last time.Time
	Bytes       int
}

// Add records progress.
func (f *Flow) Add(bytes int, now time.Time) { f.Bytes, f.Last = f.Bytes+bytes, now }

// Duration returns the time up to the last progress.
func (f *Flow) Duration() time.Duration { return max(0, f.Last.Sub(f.Start)) }

// Rate returns the mean rate in bytes per second.
func (f *Flow) Rate() int { return int(float64(f.Bytes) / max(f.Duration(), time.Second/10).Seconds()) }

// Slow reports whether the transfer has proved slow.
func (f *Flow) Slow() bool { return f.Duration() >= slowAfter && f.Rate() < SlowRate }

// Running reports whether the transfer has lately made progress.
func (f *Flow) Running(now time.Time) bool { return now.Sub(f.Last) < flowIdle }
