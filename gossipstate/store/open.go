package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
)

const (
	fileMode = 0o600

	// maxQuarantines bounds the search for a free name for files damaged within one second.
	maxQuarantines = 100
)

// Open opens the store at path, whose directory must exist. If there is no such file, Open creates it with mode 0600. now is used only
// to name a damaged file.
//
// A damaged file does not prevent a start. Open renames it to <path>.corrupt-<UTC time>, never overwriting an earlier one, and returns a
// new store together with a non-nil damaged. It keeps the newest three renamed files, and lists those that it deleted in damaged. If
// only one of the two header pages is lost, or the redo log <path>.redo is missing, damaged or that of another store, the file stays in
// place but may lack its last commits; damaged is then set with an empty Quarantine. The same holds for a log that is found
// without its store. For an intact store, damaged is nil.
//
// Possible errors are ErrInUse, after a wait of a few seconds, *FormatError, and file system errors. The file is then unchanged, unless
// the error also wraps a *CorruptError. That error describes what was done with the file, which a later Open will not report again.
func Open(path string, now time.Time) (s *Store, damaged *CorruptError, err error) {
	return open(path, now, options{stagger: true})
}

// options holds the settings that only tests change.
type options struct {
	lockWait time.Duration
	noSync   bool
	stagger  bool // checkpoints, against those of other nodes
}

func open(path string, now time.Time, o options) (*Store, *CorruptError, error) {
	s := &Store{path: path, options: o}
	var seen layout
	damaged, err := s.openFile(&seen, now)
	if err == nil {
		var defect error
		defect, err = s.recoverLog(seen.format, now)
		if damaged == nil && defect != nil {
			damaged = &CorruptError{Path: path, Err: defect}
		}
		if err == nil {
			err = s.loadNewOwner()
		}
		if err != nil {
			err = errors.Join(s.explain("open", err), s.release())
		}
	}
	if err != nil && damaged != nil {
		err = fmt.Errorf("%w; then: %w", damaged, err)
	}
	if err != nil {
		return nil, nil, err
	}
	return s, damaged, nil
}

// openFile opens the bbolt file, or a new one if that is damaged. seen stays zero for a new file.
func (s *Store) openFile(seen *layout, now time.Time) (damaged *CorruptError, err error) {
	var refusal error // is returned as it is
	db, err := boltfile.Open(s.path, boltfile.Options{
		LockWait: s.options.lockWait,
		NoSync:   s.options.noSync,
		Init:     initialize,
		Visit:    seen.visit,
		Accept:   func() error { return seen.err(s.path) },
		SetAside: func(cause error) error {
			to, err := moveAside(s.path, now)
			if err != nil {
				refusal = fmt.Errorf("%w; it can't be moved aside: %w", &CorruptError{Path: s.path, Err: cause}, err)
				return refusal
			}
			*seen = layout{}
			damaged = &CorruptError{Path: s.path, Quarantine: to, Pruned: pruneQuarantines(s.path, to), Err: cause}
			return nil
		},
	})
	if format, ok := errors.AsType[*FormatError](err); ok {
		return nil, format
	}
	if err != nil {
		return damaged, cmp.Or(refusal, s.explain("open", err))
	}
	s.db = db
	if lost := db.LostHeader(); lost != nil {
		damaged = &CorruptError{Path: s.path, Err: lost}
	}
	return damaged, nil
}

func initialize(tx *bbolt.Tx) error {
	if _, err := tx.CreateBucket(metaBucket); err != nil {
		return err
	}
	return putFormat(tx, false)
}

func (s *Store) loadNewOwner() error {
	b, err := s.meta(string(newKey))
	copy(s.newOwner[:], b)
	return err
}

// layout holds what the check of a file has found out about this package's data format.
type layout struct {
	format uint32 // 0 if the file has no format record
}

func (l *layout) visit(bucket, key, value []byte) error {
	if bucket == nil {
		return checkBucketName(key)
	}
	if !bytes.Equal(bucket, metaBucket) {
		return nil // each record is checked when it is loaded
	}
	b, err := unseal(bucket, key, value)
	switch {
	case err != nil:
		return damagef("meta %q: %v", key, err)
	case bytes.Equal(key, formatKey) && len(b) == 4:
		l.format = binary.BigEndian.Uint32(b)
	case bytes.Equal(key, formatKey), bytes.Equal(key, generationKey) && len(b) != 8:
		return damagef("meta %q of %d bytes", key, len(b))
	}
	return nil
}

func (l *layout) err(path string) error {
	switch {
	case l.format == formatVersion, l.format == formatMarked, l.format == formatOldLog, l.format == formatLogged:
		return nil
	case l.format == 0:
		return damage("no data format: not a state store")
	}
	return &FormatError{Path: path, Have: l.format, Want: formatLogged}
}

// moveAside renames a damaged file to an unused name, and returns that name.
func moveAside(path string, now time.Time) (string, error) {
	stamp := now.UTC().Format("20060102T150405Z")
	base, first := path+".corrupt-"+stamp, 1
	for _, q := range quarantines(path) {
		if q.when == stamp {
			first = q.number + 1 // do not reuse the numbers of pruned files, because numbers give the order
		}
	}
	for i := first; i < first+maxQuarantines; i++ {
		to := base
		if i > 1 {
			to = fmt.Sprintf("%s-%d", base, i)
		}
		placeholder, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		if err != nil {
			return "", err
		}
		placeholder.Close()
		if err := os.Rename(path, to); err != nil {
			os.Remove(to)
			return "", err
		}
		return to, atomicfile.SyncDir(filepath.Dir(path))
	}
	return "", fmt.Errorf("%d files named %s-*: %w", maxQuarantines, base, fs.ErrExist)
}
