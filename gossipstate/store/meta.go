package store

// This file holds the records about this node itself: the marks that keep older releases out, and the caller's local records.

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	marksKey    = "marks"
	localPrefix = "local/"
)

// MarkOnlyFirstRelease begins a mark for contents that release 0.1 would damage, but 0.2 would not. Both read the same formats, so both
// refuse the store until the mark is removed.
const MarkOnlyFirstRelease = "0.1: "

// SetMarks replaces the store's marks. A mark is a line of text that names contents which an older release would damage. While the
// store has any, releases before 0.3 refuse to open it. Set a mark before committing those contents.
func (s *Store) SetMarks(marks []string) error {
	if slices.ContainsFunc(marks, func(m string) bool { return m == "" || strings.Contains(m, "\n") }) {
		return fmt.Errorf("state store: %w: a mark must be one line of text", wire.ErrMalformed)
	}
	return s.setMeta("set marks", marksKey, []byte(strings.Join(marks, "\n")))
}

// Marks returns what SetMarks stored.
func (s *Store) Marks() ([]string, error) {
	b, err := s.meta(marksKey)
	if len(b) == 0 {
		return nil, err
	}
	return strings.Split(string(b), "\n"), nil
}

// SetLocal stores a record that is not replicated. An empty value deletes it. Older releases ignore such records, and leave them as they are.
func (s *Store) SetLocal(name string, value []byte) error {
	if len(localPrefix+name) > bbolt.MaxKeySize {
		return fmt.Errorf("state store: %w: a name of %d bytes", wire.ErrTooLarge, len(name))
	}
	return s.setMeta("set "+name, localPrefix+name, value)
}

// Local returns what SetLocal stored under name, or nil.
func (s *Store) Local(name string) ([]byte, error) { return s.meta(localPrefix + name) }

func (s *Store) setMeta(what, key string, value []byte) error {
	var c change
	if len(value) == 0 {
		c.delete(metaBucket, []byte(key))
	} else {
		c.put(metaBucket, []byte(key), slices.Clip(value))
	}
	return s.write(what, c)
}

func (s *Store) meta(key string) (value []byte, err error) {
	err = s.view("read "+key, func(tx *bbolt.Tx) error {
		record := tx.Bucket(metaBucket).Get([]byte(key))
		if record == nil {
			return nil
		}
		payload, err := unseal(metaBucket, []byte(key), record)
		value = bytes.Clone(payload)
		return err
	})
	return value, err
}
