// This file holds a voter's durable state in bbolt.

package group

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/fresh"
	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
)

// storeFile is the name of a voter's store.
const storeFile = "consensus.db"

// The store has three buckets. Every value ends with its CRC-32C, because bbolt does not check its pages. The snapshot has a bucket of
// its own, since bbolt rewrites all values of a page when one of them changes.
const (
	bucketMeta     = "meta"     // keyOwner, keyIdentity and keyHardState
	bucketSnapshot = "snapshot" // keySnapshot
	bucketLog      = "log"      // entries by their big-endian index

	keyOwner     = "owner"
	keyIdentity  = "identity"
	keyHardState = "hardstate"
	keySnapshot  = "snapshot"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func seal(b []byte) []byte { return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)) }

func unseal(b []byte) ([]byte, error) {
	n := len(b) - crc32.Size
	if n < 0 || crc32.Checksum(b[:n], castagnoli) != binary.BigEndian.Uint32(b[n:]) {
		return nil, boltfile.ErrDamaged
	}
	return b[:n], nil
}

// contain calls f, and returns a panic as an error. Raft panics on a violated invariant, which must not stop the node.
func contain(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return f()
}

// store is an open consensus.db. It is used by the voter while that runs, and otherwise by the supervisor.
type store struct {
	db     *boltfile.File
	around func() error // Config.AroundWrite
}

// change is what one transaction writes, in the order of the fields. Nil fields change nothing.
type change struct {
	identity *identity
	clear    bool             // delete the log, the snapshot and the hard state
	snapshot *raftpb.Snapshot // also deletes the entries that it covers
	entries  []*raftpb.Entry  // replace the log from the first one's index on
	hard     *raftpb.HardState
}

// contents is the Raft state in a store. The snapshot is nil until a joining store has received one.
type contents struct {
	snapshot *raftpb.Snapshot
	entries  []*raftpb.Entry
	hard     *raftpb.HardState
}

// newIdentity returns the identity of a free store.
func newIdentity() identity {
	id := identity{Created: uint64(time.Now().Unix())}
	for !validStore(id.Store) {
		id.Store = fresh.Uint64()
	}
	return id
}

// openStore opens the store of owner in dir, or creates a free one.
func openStore(dir string, owner gossipstate.ID, around func() error) (s *store, id identity, err error) {
	s = &store{around: around}
	if s.db, err = boltfile.Open(filepath.Join(dir, storeFile), boltfile.Options{}); err == nil {
		err = s.db.Update(func(tx *bbolt.Tx) (err error) {
			id, err = identify(tx, owner)
			return err
		})
	}
	if err != nil {
		s.close()
		return nil, identity{}, fmt.Errorf("opening %s: %w", storeFile, err)
	}
	return s, id, nil
}

// identify returns the identity of a store, and initializes the store if it is empty.
func identify(tx *bbolt.Tx, owner gossipstate.ID) (id identity, err error) {
	if meta := tx.Bucket([]byte(bucketMeta)); meta != nil {
		if stored, err := unseal(meta.Get([]byte(keyOwner))); err != nil || !slices.Equal(stored, owner[:]) {
			return id, errors.New("it was made by a node with another key")
		}
		b, err := unseal(meta.Get([]byte(keyIdentity)))
		if err != nil {
			return id, err
		}
		return id, json.Unmarshal(b, &id)
	}
	for _, name := range []string{bucketMeta, bucketSnapshot, bucketLog} {
		if _, err := tx.CreateBucket([]byte(name)); err != nil {
			return id, err
		}
	}
	id = newIdentity()
	return id, errors.Join(tx.Bucket([]byte(bucketMeta)).Put([]byte(keyOwner), seal(owner[:])), change{identity: &id}.apply(tx))
}

func (s *store) close() {
	if s.db != nil {
		_ = s.db.Close() // every write was synced
	}
}

// write applies c atomically, and returns once it is on disk.
func (s *store) write(c change) error {
	steps := []func() error{s.around, func() error { return s.db.Update(c.apply) }, s.around}
	for _, step := range steps {
		if step == nil {
			continue
		}
		if err := contain(step); err != nil {
			return fmt.Errorf("writing %s: %w", storeFile, err)
		}
	}
	return nil
}

func (c change) apply(tx *bbolt.Tx) error {
	meta, snapshots, log := tx.Bucket([]byte(bucketMeta)), tx.Bucket([]byte(bucketSnapshot)), tx.Bucket([]byte(bucketLog))
	log.FillPercent = 1 // entries are only appended
	var errs []error
	if c.identity != nil {
		b, err := json.Marshal(c.identity)
		errs = append(errs, err, meta.Put([]byte(keyIdentity), seal(b)))
	}
	if c.clear {
		errs = append(errs, meta.Delete([]byte(keyHardState)), snapshots.Delete([]byte(keySnapshot)), deleteEntries(log, 0, ^uint64(0)))
	}
	if c.snapshot != nil {
		errs = append(errs, put(snapshots, []byte(keySnapshot), c.snapshot), deleteEntries(log, 0, c.snapshot.GetMetadata().GetIndex()))
	}
	if len(c.entries) > 0 {
		errs = append(errs, deleteEntries(log, c.entries[0].GetIndex(), ^uint64(0)))
	}
	for _, e := range c.entries {
		errs = append(errs, put(log, indexKey(e.GetIndex()), e))
	}
	if c.hard != nil {
		errs = append(errs, put(meta, []byte(keyHardState), c.hard))
	}
	return errors.Join(errs...)
}

func indexKey(index uint64) []byte { return binary.BigEndian.AppendUint64(nil, index) }

func put(bucket *bbolt.Bucket, key []byte, m proto.Message) error {
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, proto.Size(m)+crc32.Size), m)
	if err != nil {
		return err
	}
	return bucket.Put(key, seal(b))
}

func get(sealed []byte, m proto.Message) error {
	b, err := unseal(sealed)
	if err != nil {
		return err
	}
	return proto.Unmarshal(b, m)
}

// deleteEntries deletes the entries from first to last, inclusive.
func deleteEntries(log *bbolt.Bucket, first, last uint64) error {
	var doomed []uint64 // a cursor may skip keys after a deletion
	c := log.Cursor()
	for k, _ := c.Seek(indexKey(first)); k != nil && binary.BigEndian.Uint64(k) <= last; k, _ = c.Next() {
		doomed = append(doomed, binary.BigEndian.Uint64(k))
	}
	for _, index := range doomed {
		if err := log.Delete(indexKey(index)); err != nil {
			return err
		}
	}
	return nil
}

func (s *store) read() (c contents, err error) {
	if err = s.db.View(c.load); err != nil {
		return contents{}, fmt.Errorf("reading %s: %w", storeFile, err)
	}
	return c, nil
}

func (c *contents) load(tx *bbolt.Tx) error {
	c.hard = &raftpb.HardState{}
	if b := tx.Bucket([]byte(bucketMeta)).Get([]byte(keyHardState)); b != nil {
		if err := get(b, c.hard); err != nil {
			return err
		}
	}
	if b := tx.Bucket([]byte(bucketSnapshot)).Get([]byte(keySnapshot)); b != nil {
		c.snapshot = &raftpb.Snapshot{}
		if err := get(b, c.snapshot); err != nil {
			return err
		}
	}
	return tx.Bucket([]byte(bucketLog)).ForEach(func(_, b []byte) error {
		e := &raftpb.Entry{}
		if err := get(b, e); err != nil || e.GetIndex() != c.lastIndex()+1 {
			return boltfile.ErrDamaged
		}
		c.entries = append(c.entries, e)
		return nil
	})
}

func (c *contents) lastIndex() uint64 {
	return c.snapshot.GetMetadata().GetIndex() + uint64(len(c.entries))
}

// memory returns the contents in the form that Raft reads.
func (c *contents) memory() (*raft.MemoryStorage, error) {
	m := raft.NewMemoryStorage()
	if c.snapshot != nil {
		if err := m.ApplySnapshot(c.snapshot); err != nil {
			return nil, err
		}
	}
	return m, errors.Join(m.Append(c.entries), m.SetHardState(c.hard))
}
