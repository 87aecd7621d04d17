package boltfile

// bbolt never returns free pages to the file system, writes the list of all of them at every commit, and does not merge pages whose values
// have become small. This file replaces a mostly empty database with a copy.

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
)

const (
	// A file shrinks when its unused bytes exceed minUnused, and unusedRatio times those in use. Ordinary use stays below that: bbolt fills
	// pages by half, and replacing all records at once doubles their number.
	minUnused   = 2 << 20
	unusedRatio = 3

	// measureShare is the part of a file that is written or freed before its use is measured again, which reads every page.
	measureShare = 16

	spareSpace  = 1 << 20   // on the disk, that a copy must leave to other writers (guess)
	copyBytes   = 1 << 20   // in one transaction of a copy
	shrinkRetry = time.Hour // after a copy has failed (guess)
)

// shrink rewrites the file if it is mostly empty and the disk has room for the copy. A failure only costs space.
func (f *File) shrink() {
	var unused, used int64 // stay zero unless they are measured
	_ = f.view(func(tx *bbolt.Tx) error {
		if tx.Size() > minUnused && f.changedSinceMeasure(tx) {
			stats := tx.Cursor().Bucket().Stats() // of the root bucket and all in it
			used = int64(stats.LeafInuse + stats.BranchInuse)
			unused = tx.Size() - used
		}
		return nil
	})
	switch {
	case unused < max(minUnused, unusedRatio*used):
	case time.Now().Before(f.shrinkAfter):
	case !isAt(f.file, f.path):
	case !canCopy(f.file, 2*used+spareSpace): // records may fill only half of their pages
	case f.guard(f.rewrite) != nil:
		f.shrinkAfter = time.Now().Add(shrinkRetry)
	}
}

// activity is what a database has done since it was opened, in bytes.
type activity struct{ written, free int64 }

// changedSinceMeasure reports whether a measurement is due, and if so assumes that it is made.
func (h *handle) changedSinceMeasure(tx *bbolt.Tx) bool {
	stats := h.db.Stats()
	now := activity{stats.TxStats.GetPageAlloc(), int64(stats.FreePageN+stats.PendingPageN) * int64(h.db.Info().PageSize)}
	if was := h.measured; was != nil && now.written-was.written+max(now.free-was.free, 0) < tx.Size()/measureShare {
		return false
	}
	h.measured = &now
	return true
}

// Recreate writes the contents to a new file if the open one has been deleted. After an error the deleted file still serves.
func (f *File) Recreate() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	if _, err := os.Stat(f.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return f.guard(f.rewrite)
}

// rewrite continues in a copy without free pages. The copy is locked, complete and on disk before it gets the name, so a crash leaves
// one of two equal databases.
func (f *File) rewrite() error {
	temp := f.path + tempSuffix
	var unused handle // the copy, or the original once that is replaced
	if err := unused.open(temp, Options{LockWait: f.options.LockWait, NoSync: true}); err != nil {
		return errors.Join(err, os.Remove(temp))
	}
	defer func() { _, _ = os.Remove(temp), unused.db.Close() }()
	if err := bbolt.Compact(unused.db, f.db, copyBytes); err != nil {
		return err
	}
	// An empty transaction syncs the copy, and makes the other header page describe all of it too.
	unused.db.NoSync = f.options.NoSync
	if err := unused.db.Update(func(*bbolt.Tx) error { return nil }); err != nil {
		return err
	}
	if err := os.Rename(temp, f.path); err != nil {
		return err
	}
	f.reading.Lock()
	f.handle, unused, f.renamed = unused, f.handle, true
	f.reading.Unlock()
	return f.syncName()
}

// syncName makes a rewrite durable. No transaction may precede it, because a power cut could bring the original back.
func (f *File) syncName() (err error) {
	if f.renamed {
		err = atomicfile.SyncDir(filepath.Dir(f.path))
		f.renamed = err != nil
	}
	return err
}
