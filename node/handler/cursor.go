// This file stores the position of a broadcast handler.

package handler

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
)

const (
	cursorDir = "handler-cursors"
	// skipsEvery is how often a cursor is stored while it only passes events that run nothing (guess). Storing it at all prevents false
	// gaps after a restart, when those events have expired.
	skipsEvery = 5 * time.Second
)

// cursorFile is the stored cursor of one handler.
type cursorFile struct {
	path    string
	log     *slog.Logger
	pending *live.Delivery // the latest delivery, if its cursor is not stored yet
	stored  time.Time      // of the latest attempt; zero before the first
}

func (h *handler) cursorFile() *cursorFile {
	return &cursorFile{path: h.storedIn(cursorDir), log: h.log}
}

// storedIn returns the path of the handler's file in dir. A handler whose name, trigger or topic changes is a new one; its command may
// change freely.
func (h *handler) storedIn(dir string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", h.cfg.Name, h.cfg.On, h.cfg.Topic))
	return filepath.Join(h.o.DataDir, dir, fmt.Sprintf("%x", sum[:8]))
}

// load returns the stored cursor, or nil if there is none.
func (f *cursorFile) load() (*live.Cursor, error) {
	data, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var c live.Cursor
	if err == nil {
		err = c.UnmarshalBinary(data)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.path, err)
	}
	return &c, nil
}

// advance moves the cursor past d. It stores it at once if it is the first, or if the program ran for d.
func (f *cursorFile) advance(d live.Delivery, ran bool) {
	f.pending = &d
	if ran || time.Since(f.stored) >= skipsEvery {
		f.flush()
	}
}

// flush stores the cursor if it has moved. A failure only risks repeated runs, so the handler goes on.
func (f *cursorFile) flush() {
	if f.pending == nil {
		return
	}
	f.stored = time.Now()
	data, _ := f.pending.Cursor().MarshalBinary() // it never fails
	if err := atomicfile.Write(f.path, data); err != nil {
		f.log.Warn("cannot store a handler's cursor; after a restart it may run again for the same events", "error", err)
		return
	}
	f.pending = nil
}
