package store

import (
	"bytes"

	"go.etcd.io/bbolt"
)

// deathsKey is a record of the meta bucket, because earlier releases ignore unknown records there but refuse unknown buckets.
var deathsKey = []byte("deaths")

// SetDeaths replaces the encoded list of the members that this node considers dead. It has the same guarantees and errors as Commit.
func (s *Store) SetDeaths(list []byte) error {
	return s.update("commit deaths", func(tx *bbolt.Tx) error {
		if len(list) == 0 {
			return tx.Bucket(metaBucket).Delete(deathsKey)
		}
		return tx.Bucket(metaBucket).Put(deathsKey, seal(metaBucket, deathsKey, bytes.Clone(list)))
	})
}

// Deaths returns the list that was last given to SetDeaths, or nil.
func (s *Store) Deaths() (list []byte, err error) {
	err = s.view("load deaths", func(tx *bbolt.Tx) (err error) {
		if record := tx.Bucket(metaBucket).Get(deathsKey); record != nil {
			list, err = unseal(metaBucket, deathsKey, bytes.Clone(record))
		}
		return err
	})
	return list, err
}
