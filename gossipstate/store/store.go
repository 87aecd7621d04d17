package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Store is an open store. Its methods are safe for concurrent use: writes are serialized, and a read waits for the write in progress.
// No other program may modify its files while it is open.
type Store struct {
	path    string
	options options
	db      database

	mu       sync.Mutex // held during a write
	log      *redoLog   // nil while the bbolt file is complete by itself
	repaired bool       // see RepairLog
	newOwner wire.ID    // see SetNew; zero if there is none
}

// database is a *boltfile.File. Tests make it fail.
type database interface {
	View(func(*bbolt.Tx) error) error
	Update(func(*bbolt.Tx) error) error
	Err() error
	Close() error
}

// Path returns the path that was given to Open.
func (s *Store) Path() string { return s.path }

// Close waits for running calls to return, applies and removes the redo log, and closes the file. If the log cannot be applied, as on a
// full disk, it stays for the next Open; that is not an error. Later calls return ErrClosed, except that a second Close returns nil.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.log != nil {
		_ = s.endLog()
	}
	return s.explain("close", s.release())
}

// release closes the files as they are.
func (s *Store) release() error {
	if s.log != nil {
		s.log.close()
		s.log = nil
	}
	return s.db.Close()
}

// NextGeneration returns a generation for this process that is larger than any that this store has issued. It is max(last + 1, now in
// Unix seconds * 2^16 + rnd), so it also exceeds the generations of a lost store, unless the clock went back. The generation is on disk
// before NextGeneration returns. The error is ErrGenerationExhausted if the last generation was the maximum.
func (s *Store) NextGeneration(now time.Time, rnd uint16) (wire.Generation, error) {
	var clock uint64
	if seconds := now.Unix(); seconds >= 0 && seconds < 1<<48 {
		clock = uint64(seconds)<<16 | uint64(rnd)
	}
	return s.raise(0, clock)
}

// NextGenerationAbove is like NextGeneration, for a node that has seen its own identity with a newer generation, signed from a copy of
// its store. The result is larger than above and than any generation that this store has issued.
func (s *Store) NextGenerationAbove(above wire.Generation) (wire.Generation, error) {
	return s.raise(uint64(above), 0)
}

// raise gives out max(last + 1, above + 1, clock). The generation is never in the log, so raise makes no checkpoint: on a
// full disk, the free pages of the bbolt file suffice for one record, but not for the log's changes.
func (s *Store) raise(above, clock uint64) (wire.Generation, error) {
	var next uint64
	err := s.db.Update(func(tx *bbolt.Tx) error {
		meta := tx.Bucket(metaBucket)
		last, err := lastGeneration(meta)
		if err != nil {
			return err
		}
		if last = max(last, above); last+1 == 0 {
			return ErrGenerationExhausted
		}
		next = max(last+1, clock)
		return putGeneration(meta, next)
	})
	if err != nil {
		return 0, s.explain("next generation", err)
	}
	// Commit twice, to write both header pages, so that the generation survives the loss of either.
	err = s.db.Update(func(tx *bbolt.Tx) error {
		meta := tx.Bucket(metaBucket)
		last, err := lastGeneration(meta)
		if err != nil {
			return err
		}
		return putGeneration(meta, last)
	})
	if err != nil {
		return 0, s.explain("next generation", err)
	}
	return wire.Generation(next), nil
}

func lastGeneration(meta *bbolt.Bucket) (uint64, error) {
	record := meta.Get(generationKey)
	if record == nil {
		return 0, nil
	}
	b, err := unseal(metaBucket, generationKey, record)
	if err != nil || len(b) != 8 {
		return 0, fmt.Errorf("stored generation: %w", errChecksum)
	}
	return binary.BigEndian.Uint64(b), nil
}

func putGeneration(meta *bbolt.Bucket, g uint64) error {
	return meta.Put(generationKey, seal(metaBucket, generationKey, binary.BigEndian.AppendUint64(nil, g)))
}

// SetNew records that owner, this node's identity, was just created and has not published anything. The first Commit of its own copy
// clears the mark in the same transaction.
func (s *Store) SetNew(owner wire.ID) error {
	return s.update("set new", func(tx *bbolt.Tx) error {
		if err := tx.Bucket(metaBucket).Put(newKey, seal(metaBucket, newKey, owner[:])); err != nil {
			return err
		}
		s.newOwner = owner
		return nil
	})
}

// IsNew reports whether owner is still marked by SetNew. If it is not, and the store has no copy of its state, that state was lost, as
// when this store replaced another.
func (s *Store) IsNew(owner wire.ID) (is bool, err error) {
	b, err := s.meta(string(newKey))
	return bytes.Equal(b, owner[:]), err
}
