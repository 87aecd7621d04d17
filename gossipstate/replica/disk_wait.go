package replica

// This file keeps a node's beats and reads going while its loop waits for the disk.

import "time"

// diskPatience is how long a node keeps sending beats while it waits for one write. A node whose disk hangs can do nothing else, so
// after that its peers should declare it dead. Guess: a busy disk stalls for seconds.
const diskPatience = 30 * time.Second

// awaitDisk runs write in another goroutine and returns its error. Meanwhile the loop sends this node's beats, so that peers do not
// take a slow disk for a failure, and serves reads. It runs no other command, so the caller finds the state as it left it.
func (t *loop) awaitDisk(write func() error) error {
	if !t.me.Beating() {
		return write()
	}
	done := make(chan error, 1)
	go func() { done <- write() }()
	t.storing = time.Now()
	defer func() { t.storing = time.Time{} }()
	tick := time.NewTicker(tickEvery)
	defer tick.Stop()
	for time.Since(t.storing) < diskPatience {
		select {
		case err := <-done:
			return err
		case f := <-t.r.reads:
			f(t)
		case f := <-t.r.beatFrames:
			f(t)
		case <-tick.C:
			wakeSenders(t.engine.DueBeats(time.Now()))
		}
	}
	return <-done
}
