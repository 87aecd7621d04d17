// This file is added to package time to build a p2pnode with an adjustable wall clock. See clocks_test.go.

package time

import "sync/atomic"

// wallLook is how often the file "clock" is reread.
const wallLook = 10 * Millisecond

// wallAhead is the offset of the wall clock in seconds, read from the file "clock" in the working directory.
var wallAhead atomic.Int64

func init() {
	lookAtClock()
	go func() { // Now cannot read the file itself, because some callers must not block
		for {
			Sleep(wallLook)
			lookAtClock()
		}
	}()
}

func lookAtClock() {
	fd, err := open("clock")
	if err != nil {
		return
	}
	defer closefd(fd)
	var text [32]byte
	n, err := read(fd, text[:])
	if err != nil {
		return
	}
	if seconds, err := atoi(text[:n]); err == nil {
		wallAhead.Store(int64(seconds))
	}
}
