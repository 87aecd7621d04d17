package boltfile

// bbolt never returns free pages to the file system, and writes the list of all of them at every commit. This file replaces a mostly
// empty database with a copy.

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/store/atomicfile"
)

const (
	// A file shrinks when its free pages exceed minFree, and freeRatio times those in use. Replacing all records at once frees as many
	// pages as are in use, and must not cause a copy each time.
	minFree   = 2 << 20
	freeRatio = 2

	spareSpace  = 1 << 20   // on the disk, that a copy must leave to other writers (guess)
	copyBytes   = 1 << 20   // in one transaction of a copy
	shrinkRetry = time.Hour // after a copy has failed (guess)
)

// shrink rewrites the file if it is mostly empty and the disk has room for the copy. A failure only costs space.
func (f *File) shrink() {
	var size, free int64
	err := f.view(func(tx *bbolt.Tx) error {
		stats := f.db.Stats()
		size, free = tx.Size(), int64(stats.FreePageN+stats.PendingPageN)*int64(f.db.Info().PageSize)
		return nil
	})
	used := size - free
	switch {
	case err != nil, free < max(minFree, freeRatio*used):
	case time.Now().Before(f.shrinkAfter):
	case !isAt(f.file, f.path):
	case !canCopy(f.file, used+used/4+spareSpace): // the copy has free pages too
	case f.guard(f.rewrite) != nil:
		f.shrinkAfter = time.Now().Add(shrinkRetry)
	}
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
