// Package boltfile opens bbolt files so that damage is an error instead of a crash, and shrinks them when they are mostly empty.
//
// bbolt trusts its pages: a bad one causes a panic, an endless loop or a fault in mapped memory. [Open] therefore checks every page
// before bbolt maps the file, and a fault in a later transaction becomes an error. Values have no checksum unless the caller adds one,
// and buckets must not be nested. Errors of a full disk or an exhausted quota match syscall.ENOSPC.
//
// Not a supported API: it may change in any release.
package boltfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/gofrs/flock"
	"github.com/rogpeppe/go-internal/robustio"
	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
)

const (
	fileMode = 0o600

	// tempSuffix ends the name of a file that replaces the real one when it is complete. Open deletes such a file, so
	// the name is none that a person would choose.
	tempSuffix = ".p2pnode-tmp"

	// lockSuffix ends the name of a file that is locked in place of the real one.
	lockSuffix = ".held"

	// lockWait is long enough for a predecessor that is just stopping (guess).
	lockWait  = time.Second
	lockRetry = 20 * time.Millisecond
)

// Options configure Open. All are optional. The functions are called while the file is locked.
type Options struct {
	// Init fills a new file, before that gets its name.
	Init func(*bbolt.Tx) error
	// Visit is given each bucket of an existing file as (nil, name, nil), and then each of its records. The slices are valid during
	// the call. An error ends the check.
	Visit func(bucket, key, value []byte) error
	// Accept is called after the last Visit. An error refuses the file.
	Accept func() error
	// SetAside is called if the check, Visit or Accept fails with an error that matches ErrDamaged. If it returns nil, it must have
	// renamed the file, and Open creates a new one.
	SetAside func(cause error) error

	LockWait time.Duration // how long to wait for another process to close the file; 0 means one second
	NoSync   bool          // for tests: transactions do not wait for the disk
}

// Open opens the file at path, whose directory must exist, and restricts its mode to 0600. A missing or empty file is created, whole
// or not at all. A file that is refused, with ErrInUse, ErrDamaged or an error of o's functions, is not changed.
//
// On Windows, Open also creates an empty file whose name is path + ".held".
func Open(path string, o Options) (*File, error) { return open(path, o, runtime.GOOS == "windows") }

// open is Open. With lockBeside, a second file carries the lock until Close. Windows needs that, because it can neither rename an open
// file nor read a locked byte through another handle.
func open(path string, o Options, lockBeside bool) (_ *File, err error) {
	o.LockWait = cmp.Or(o.LockWait, lockWait)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target // a rename must not replace the link
	}
	f := &File{path: path, options: o}
	if lockBeside {
		if f.beside, err = lockFile(path+lockSuffix, o.LockWait); err != nil {
			return nil, translate(err)
		}
	}
	err = f.prepare()
	if err == errSetAside {
		err = f.prepare()
	}
	if err == nil {
		err = f.connect()
	}
	if err != nil {
		f.unlockBeside()
		return nil, translate(err)
	}
	f.shrink()
	f.releaseSoon()
	return f, nil
}

func (f *File) unlockBeside() {
	if f.beside != nil {
		_ = f.beside.Close() // the file has no content
	}
}

var errSetAside = errors.New("the damaged file was renamed")

// prepare leaves an intact file at the path. Unless a lock is held beside the file, it holds the one that bbolt also uses. bbolt
// takes that lock again afterwards, and any process that gets it in between leaves the file intact.
func (f *File) prepare() error {
	if err := checkRegular(f.path); err != nil {
		return err
	}
	if f.beside == nil {
		lock, err := lockFile(f.path, f.options.LockWait)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	_ = os.Remove(f.path + tempSuffix) // left by a crash
	empty, err := f.inspect()
	switch {
	case errors.Is(err, ErrDamaged) && f.options.SetAside != nil:
		return cmp.Or(f.options.SetAside(err), errSetAside)
	case empty:
		return f.create()
	}
	return err
}

func checkRegular(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", path)
	}
	return nil
}

// lockFile locks the file that is at path once it has the lock, making an empty one when there is none.
func lockFile(path string, wait time.Duration) (*flock.Flock, error) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	for {
		lock := flock.New(path, flock.SetPermissions(fileMode))
		if _, err := lock.TryLockContext(ctx, lockRetry); err != nil {
			lock.Close()
			if errors.Is(err, context.DeadlineExceeded) {
				return nil, ErrInUse
			}
			return nil, err
		}
		if isAt(lock, path) {
			return lock, nil
		}
		lock.Close() // it was replaced during the wait
	}
}

// isAt reports whether path still names an open file.
func isAt(file interface{ Stat() (os.FileInfo, error) }, path string) bool {
	held, err1 := file.Stat()
	there, err2 := os.Stat(path)
	return err1 == nil && err2 == nil && os.SameFile(held, there)
}

// inspect checks the pages and the contents of the file, unless it is empty. It creates a missing file.
func (f *File) inspect() (empty bool, err error) {
	file, err := os.OpenFile(f.path, os.O_RDONLY|os.O_CREATE, fileMode)
	if err != nil {
		return false, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return false, err
	}
	if info.Size() == 0 {
		return true, nil
	}
	lost, err := check(file, info.Size(), f.options.Visit)
	if err == nil && f.options.Accept != nil {
		err = f.options.Accept()
	}
	if err != nil {
		return false, err
	}
	f.lostHeader = lost
	if info.Mode().Perm() != fileMode {
		return false, file.Chmod(fileMode)
	}
	return false, nil
}

// create replaces the empty file at the path with a new database.
func (f *File) create() error {
	temp := f.path + tempSuffix
	defer os.Remove(temp)
	db, err := bbolt.Open(temp, fileMode, &bbolt.Options{NoSync: f.options.NoSync})
	if err != nil {
		return err
	}
	if f.options.Init != nil {
		err = db.Update(f.options.Init)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}
	if err := robustio.Rename(temp, f.path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(f.path))
}

// connect hands the file that prepare left to bbolt.
func (f *File) connect() error {
	err := f.guard(func() error { return f.open(f.path, f.options) })
	switch {
	case f.broken.Load() != nil && f.file != nil:
		return errors.Join(err, f.abandon()) // bbolt panicked and closed nothing
	case err == nil && !isAt(f.file, f.path):
		return errors.Join(ErrInUse, f.db.Close()) // another process got the lock first, and has shrunk the file
	}
	return err
}

// handle is a bbolt database and its file.
type handle struct {
	db       *bbolt.DB
	file     *os.File
	measured *activity // at the last measurement of its use
}

func (h *handle) open(path string, o Options) (err error) {
	h.db, err = bbolt.Open(path, fileMode, &bbolt.Options{
		Timeout:      o.LockWait,
		FreelistType: bbolt.FreelistMapType,
		NoSync:       o.NoSync,
		OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			h.file, err = os.OpenFile(name, flag, mode)
			return h.file, err
		},
	})
	return err
}

// abandon lets go of the file without bbolt, whose own locks may be held by the call that broke. Its mapping stays.
func (h *handle) abandon() error { return errors.Join(unlock(h.file), h.file.Close()) }
