package store

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Copy is one owner's stored state on one topic. It is not verified, and shares no memory with the store.
type Copy struct {
	Owner    wire.ID
	Signed   wire.SignedDigest // empty if the digest record is listed in Damaged
	LastLife time.Time         // last proof of life, in whole milliseconds; zero if unknown
	Known    time.Time         // when the owner was first seen, in whole milliseconds; zero if unknown
	Entries  []wire.Entry      // sorted by key
	Damaged  []*RecordError    // omitted records, sorted by key; if there are any, the copy differs from what its owner signed
}

// Write changes one owner's copy on one topic. Put and Delete need to list only what changed. Reset is applied first, and Put takes
// precedence over Delete.
type Write struct {
	Topic    string
	Owner    wire.ID
	Signed   wire.SignedDigest // replaces the stored digest; required unless Drop is set
	LastLife time.Time         // replaces the stored time, in whole milliseconds; zero if unknown
	Known    time.Time         // replaces the stored time, like LastLife
	Put      []wire.Entry      // each must pass Entry.Check
	Delete   []string          // keys to delete; a missing key is not an error
	Reset    bool              // delete all entries first, so that Put is the whole copy
	Drop     bool              // delete the owner from this topic; Put, Delete and Reset must be unset
}

// check returns an error if w could not be stored or read back.
func (w *Write) check() error {
	if err := wire.CheckName("topic", w.Topic); err != nil {
		return err
	}
	switch {
	case w.Owner == wire.ID{}:
		return fmt.Errorf("%w: no owner", wire.ErrMalformed)
	case w.Drop && (w.Reset || len(w.Put) > 0 || len(w.Delete) > 0):
		return fmt.Errorf("%w: dropped and written at once", wire.ErrMalformed)
	case w.Drop:
		return nil
	case len(w.Signed.Digest) == 0 || len(w.Signed.Digest) > wire.MaxDigest:
		return fmt.Errorf("%w: digest of %d bytes", wire.ErrMalformed, len(w.Signed.Digest))
	case len(w.Signed.Signature) != ed25519.SignatureSize:
		return fmt.Errorf("%w: signature of %d bytes", wire.ErrMalformed, len(w.Signed.Signature))
	}
	for i := range w.Put {
		if err := w.Put[i].Check(); err != nil {
			return fmt.Errorf("key %.40q: %w", w.Put[i].Key, err)
		}
	}
	for _, key := range w.Delete {
		if key == "" || len(key) > wire.MaxKey {
			return fmt.Errorf("%w: delete of a key of %d bytes", wire.ErrMalformed, len(key))
		}
	}
	return nil
}

// Commit applies the writes in order, in one transaction. If it returns nil, all of them are on disk; otherwise none is. For an invalid
// write, the error wraps wire.ErrMalformed or wire.ErrTooLarge. Otherwise it wraps the file system's error, such as syscall.ENOSPC,
// after which the store remains usable and the commit may be retried. Commit neither modifies nor retains batch.
func (s *Store) Commit(batch []Write) error {
	for i := range batch {
		if err := batch[i].check(); err != nil {
			return fmt.Errorf("state store: commit for %s on %q: %w", batch[i].Owner, batch[i].Topic, err)
		}
	}
	if len(batch) == 0 {
		return nil
	}
	c := make(change, 0, encodedSize(batch))
	for i := range batch {
		batch[i].encode(&c)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	endsNew := slices.ContainsFunc(batch, func(w Write) bool { return w.Owner == s.newOwner })
	if endsNew {
		c.delete(metaBucket, newKey)
	}
	err := s.writeLocked(c, s.freedBy(batch))
	if err == nil && endsNew {
		s.newOwner = wire.ID{}
	}
	return s.explain("commit", err)
}

// freedBy returns how many bytes the deletions of batch remove from the bbolt file.
func (s *Store) freedBy(batch []Write) (n int) {
	if !slices.ContainsFunc(batch, Write.deletes) {
		return 0
	}
	_ = s.db.View(func(tx *bbolt.Tx) error { // the write reports the error
		for i := range batch {
			if b := tx.Bucket(topicBucket(batch[i].Topic)); b != nil {
				n += batch[i].freedIn(b)
			}
		}
		return nil
	})
	return n
}

func (w Write) deletes() bool {
	return w.Drop || w.Reset || len(w.Delete) > 0 || slices.ContainsFunc(w.Put, func(e wire.Entry) bool { return e.Tombstone })
}

func (w *Write) freedIn(b *bbolt.Bucket) (n int) {
	if w.Drop || w.Reset {
		c := b.Cursor()
		for k, v := c.Seek(w.Owner[:]); bytes.HasPrefix(k, w.Owner[:]); k, v = c.Next() {
			n += len(v)
		}
		return n
	}
	for _, key := range w.Delete {
		n += len(b.Get(recordKey(w.Owner, key)))
	}
	for i := range w.Put {
		if w.Put[i].Tombstone {
			n += len(b.Get(recordKey(w.Owner, w.Put[i].Key)))
		}
	}
	return n
}

// encodedSize estimates the size of batch as a change, so that a large one is allocated once.
func encodedSize(batch []Write) (n int) {
	for i := range batch {
		w := &batch[i]
		perRecord := len(w.Topic) + len(w.Owner) + 32
		n += 3*perRecord + len(w.Signed.Digest) + len(w.Signed.Signature)
		for j := range w.Put {
			n += perRecord + len(w.Put[j].Key) + w.Put[j].Size()
		}
		for _, key := range w.Delete {
			n += perRecord + len(key)
		}
	}
	return n
}

func (w *Write) encode(c *change) {
	bucket := topicBucket(w.Topic)
	if w.Drop || w.Reset {
		c.deletePrefix(bucket, w.Owner[:])
	}
	if w.Drop {
		return
	}
	for _, key := range w.Delete {
		c.delete(bucket, recordKey(w.Owner, key))
	}
	payload := make([]byte, 0, 512)
	for i := range w.Put {
		payload = wire.AppendEntry(payload[:0], &w.Put[i])
		c.put(bucket, recordKey(w.Owner, w.Put[i].Key), payload)
	}
	c.put(bucket, recordKey(w.Owner, ""), appendCopyHead(payload[:0], w.Signed, w.LastLife, w.Known))
}

// Load calls each with the copy of every owner on topic, including damaged copies, in owner order. If each returns an error, Load stops
// and returns it. Every copy is consistent with one commit. Concurrent commits, including those made by each, are visible in the owners
// not yet visited. A topic that was never written has no owners.
func (s *Store) Load(topic string, each func(Copy) error) error {
	if err := wire.CheckName("topic", topic); err != nil {
		return err
	}
	name := topicBucket(topic)
	var from []byte
	for {
		var c *Copy
		err := s.view("load "+topic, func(tx *bbolt.Tx) error {
			if b := tx.Bucket(name); b != nil {
				c, from = readCopy(b, topic, name, from)
			}
			return nil
		})
		if err != nil || c == nil {
			return err
		}
		if err := each(*c); err != nil || from == nil {
			return err
		}
	}
}

// UsedTopics returns the topics on which a copy has an entry, which may be a tombstone.
func (s *Store) UsedTopics() (topics []string, err error) {
	err = s.view("list topics", func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			plain, _ := unseal(nil, nil, name) // Open has checked the names
			topic, isTopic := bytes.CutPrefix(plain, []byte(topicPrefix))
			cursor := b.Cursor()
			for k, _ := cursor.First(); isTopic && k != nil; k, _ = cursor.Next() {
				if _, key := splitKey(k); key != "" {
					topics = append(topics, string(topic))
					break
				}
			}
			return nil
		})
	})
	return topics, err
}

// readCopy reads the copy of the first owner at or after the key from, or returns nil if there is none. next is the
// first key of the following owner, or nil.
func readCopy(b *bbolt.Bucket, topic string, name, from []byte) (c *Copy, next []byte) {
	cursor := b.Cursor()
	k, v := cursor.Seek(from)
	if k == nil {
		return nil, nil
	}
	c = &Copy{}
	c.Owner, _ = splitKey(k)
	if len(k) > len(c.Owner) {
		c.damaged(topic, "", errNoDigest)
	}
	for ; k != nil; k, v = cursor.Next() {
		owner, key := splitKey(k)
		if owner != c.Owner {
			return c, bytes.Clone(k)
		}
		payload, err := unseal(name, k, v)
		switch {
		case err != nil:
		case key == "":
			c.Signed, c.LastLife, c.Known, err = parseCopyHead(payload)
		default:
			var e wire.Entry
			if e, err = parseEntry(key, payload); err == nil {
				c.Entries = append(c.Entries, e)
			}
		}
		if err != nil {
			c.damaged(topic, key, err)
		}
	}
	return c, nil
}

func (c *Copy) damaged(topic, key string, err error) {
	c.Damaged = append(c.Damaged, &RecordError{Topic: topic, Owner: c.Owner, Key: key, Err: err})
}
