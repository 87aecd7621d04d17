package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"go.etcd.io/bbolt"
)

// change is a sequence of operations on records, encoded as in the redo log. Each is its kind in one byte, followed by a bucket, a key
// and a value, which have their lengths as uvarints in front. Two changes are combined by concatenating them.
type change []byte

// Kinds of operations. They are stored.
const (
	opPut = 1 + iota
	opDelete
	opDeletePrefix
)

type operation struct {
	kind               byte
	position           int // in the change
	bucket, key, value []byte
}

func (c *change) add(kind byte, bucket, key, value []byte) {
	*c = append(*c, kind)
	for _, field := range [][]byte{bucket, key, value} {
		*c = append(binary.AppendUvarint(*c, uint64(len(field))), field...)
	}
}

// put seals payload, and may use its spare capacity for that.
func (c *change) put(bucket, key, payload []byte) {
	c.add(opPut, bucket, key, seal(bucket, key, payload))
}

func (c *change) delete(bucket, key []byte) { c.add(opDelete, bucket, key, nil) }

func (c *change) deletePrefix(bucket, prefix []byte) { c.add(opDeletePrefix, bucket, prefix, nil) }

// operations decodes c. The result shares memory with c.
func (c change) operations() (all []operation, err error) {
	for rest := c; len(rest) > 0; {
		op := operation{kind: rest[0], position: len(all)}
		rest = rest[1:]
		for _, field := range []*[]byte{&op.bucket, &op.key, &op.value} {
			size, n := binary.Uvarint(rest)
			if n <= 0 || size > uint64(len(rest)-n) {
				return nil, damage("an operation in the redo log is cut short")
			}
			*field, rest = rest[n:n+int(size)], rest[n+int(size):]
		}
		if op.kind < opPut || op.kind > opDeletePrefix {
			return nil, damagef("the redo log has an operation of kind %d", op.kind)
		}
		all = append(all, op)
	}
	return all, nil
}

// apply makes the change in tx. c must not be modified until tx has ended.
func (c change) apply(tx *bbolt.Tx) error {
	all, err := c.operations()
	if err != nil {
		return err
	}
	for len(all) > 0 {
		n := slices.IndexFunc(all, func(op operation) bool { return op.kind == opDeletePrefix })
		if n < 0 {
			n = len(all)
		}
		n = max(n, 1) // the deletion of a prefix keeps its place
		if err := applyByKey(tx, all[:n]); err != nil {
			return err
		}
		all = all[n:]
	}
	return nil
}

// applyByKey applies the last operation on each key, in the order of the keys. bbolt splits a page only at the commit, so keys in any
// other order take quadratic time to insert.
func applyByKey(tx *bbolt.Tx, all []operation) error {
	byKey := func(a, b operation) int {
		return cmp.Or(bytes.Compare(a.bucket, b.bucket), bytes.Compare(a.key, b.key))
	}
	slices.SortFunc(all, func(a, b operation) int { return cmp.Or(byKey(a, b), b.position-a.position) })
	for _, op := range slices.CompactFunc(all, func(a, b operation) bool { return byKey(a, b) == 0 }) {
		if err := op.apply(tx); err != nil {
			return err
		}
	}
	return nil
}

func (op *operation) apply(tx *bbolt.Tx) (err error) {
	b := tx.Bucket(op.bucket)
	if b == nil && op.kind != opPut {
		return nil
	}
	if b == nil {
		if b, err = tx.CreateBucket(op.bucket); err != nil {
			return err
		}
	}
	switch op.kind {
	case opPut:
		return b.Put(op.key, op.value)
	case opDelete:
		return b.Delete(op.key)
	}
	return deletePrefix(b, op.key)
}

// deletePrefix collects the keys first: bbolt's cursor skips some when it deletes.
func deletePrefix(b *bbolt.Bucket, prefix []byte) error {
	var keys [][]byte
	c := b.Cursor()
	for k, _ := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, _ = c.Next() {
		keys = append(keys, bytes.Clone(k))
	}
	for _, k := range keys {
		if err := b.Delete(k); err != nil {
			return err
		}
	}
	return nil
}
