package boltfile

import (
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"
	"go.etcd.io/bbolt"
)

// File is an open bbolt file. Its methods are safe for concurrent use, but a transaction must not call them.
type File struct {
	path       string
	options    Options
	lostHeader error
	beside     *flock.Flock // nil if the file itself is locked; see open

	writing     sync.Mutex // held during a write, a rewrite, a release of pages and Close
	renamed     bool       // the directory has not been synced since a rewrite
	shrinkAfter time.Time  // set when a shrink has failed

	reading sync.RWMutex // readers hold it; replacing the handle needs it and writing
	handle

	broken    atomic.Pointer[damage] // set once a transaction has panicked: nothing works from then on
	closed    atomic.Bool
	releasing atomic.Bool // a call of releasePages is scheduled
}

// LostHeader returns an error if Open found one of the two header pages invalid. The file is then intact, but may lack its last
// transaction.
func (f *File) LostHeader() error { return f.lostHeader }

// Err returns the error with which every transaction fails, if there is one. It is ErrClosed, or it matches ErrDamaged.
func (f *File) Err() error {
	if f.closed.Load() {
		return ErrClosed
	}
	if broken := f.broken.Load(); broken != nil {
		return *broken
	}
	return nil
}

// View runs do in a read-only transaction. A panic in it counts as damage to the file.
func (f *File) View(do func(*bbolt.Tx) error) error {
	defer f.releaseSoon()
	return f.view(do)
}

func (f *File) view(do func(*bbolt.Tx) error) error {
	f.reading.RLock()
	defer f.reading.RUnlock()
	return f.guard(func() error { return f.db.View(do) })
}

// Update runs do in a transaction, which is on disk if Update returns nil, and is rolled back if do fails. After an error of the disk
// it may have been applied all the same, as a whole. A panic in do counts as damage to the file.
func (f *File) Update(do func(*bbolt.Tx) error) error {
	defer f.releaseSoon()
	f.writing.Lock()
	defer f.writing.Unlock()
	err := f.guard(func() error {
		if err := f.syncName(); err != nil {
			return err
		}
		return f.db.Update(do)
	})
	if err == nil {
		f.shrink()
	}
	return err
}

// Close waits for running transactions and closes the file. A second Close returns nil.
func (f *File) Close() error {
	if f.closed.Swap(true) {
		return nil
	}
	defer f.unlockBeside()
	if f.broken.Load() != nil {
		return f.abandon()
	}
	f.writing.Lock()
	defer f.writing.Unlock()
	return translate(f.db.Close())
}

// guard runs do, which uses bbolt. On a page that has changed since Open checked it, bbolt panics or touches memory beyond the file.
func (f *File) guard(do func() error) (err error) {
	if err := f.Err(); err != nil {
		return err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			f.broken.CompareAndSwap(nil, new(damage(fmt.Sprint("the open file is damaged: ", r))))
			err = *f.broken.Load()
		}
	}()
	return translate(do())
}

// releaseDelay lets a series of transactions reuse the mapped pages, instead of faulting them in again each time (guess).
const releaseDelay = 100 * time.Millisecond

// releaseSoon saves memory: a transaction may read many pages, and no other may follow for hours.
func (f *File) releaseSoon() {
	if !f.releasing.Swap(true) {
		time.AfterFunc(releaseDelay, f.releaseBetweenWrites)
	}
}

// releaseBetweenWrites never overlaps a write. While a read transaction is open, bbolt cannot reuse the pages that
// writes have freed, and on a full disk it has no others.
func (f *File) releaseBetweenWrites() {
	f.releasing.Store(false)
	if !f.writing.TryLock() {
		return // Update schedules another release
	}
	defer f.writing.Unlock()
	_ = f.view(releasePages) // the transaction prevents a remap of the file
}
