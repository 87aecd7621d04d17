package miner

// This file keeps the candidates on disk. Workers get only a header, so their result is worthless without the rest of its block.

import (
	"bytes"
	"crypto/rand"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
	"github.com/p2pnode/p2pnode/node"
)

// journal is a locked bbolt file. It has the miner's name and, for each chain, a bucket of candidates by header.
type journal struct {
	path   string
	db     *boltfile.File
	bucket []byte
	client string          // the same in every run, so that the node lets a restarted miner take over at once
	saved  map[string]bool // the headers in the file, and whether each is solved
}

// openJournal creates the file if necessary, and returns its candidates for a chain.
func openJournal(path, chain string) (j *journal, all []*candidate, err error) {
	j = &journal{path: path, bucket: []byte(chain)}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, nil, j.explain(err)
	}
	if j.db, err = boltfile.Open(path, boltfile.Options{}); err != nil {
		return nil, nil, j.explain(err)
	}
	if err := j.db.Update(func(tx *bbolt.Tx) (err error) { all, err = j.load(tx); return err }); err != nil {
		j.db.Close()
		return nil, nil, j.explain(err)
	}
	j.saved = index(all)
	return j, all, nil
}

func (j *journal) load(tx *bbolt.Tx) (all []*candidate, err error) {
	meta, err := tx.CreateBucketIfNotExists([]byte("miner"))
	if err != nil {
		return nil, err
	}
	if j.client = string(meta.Get([]byte("client"))); j.client == "" {
		j.client = rand.Text()
		if err := meta.Put([]byte("client"), []byte(j.client)); err != nil {
			return nil, err
		}
	}
	bucket, err := tx.CreateBucketIfNotExists(j.bucket)
	if err != nil {
		return nil, err
	}
	err = bucket.ForEach(func(header, value []byte) error {
		c := new(candidate)
		if gob.NewDecoder(bytes.NewReader(value)).Decode(c) != nil || len(c.Block.Data) < bitcoin.HeaderSize || c.header() != string(header) {
			return fmt.Errorf("%w: a saved block is invalid", boltfile.ErrDamaged)
		}
		all = append(all, c)
		return nil
	})
	return all, err
}

func index(all []*candidate) map[string]bool {
	solved := make(map[string]bool, len(all))
	for _, c := range all {
		solved[c.header()] = c.Solved
	}
	return solved
}

// save makes all the content of the file. It writes only what has changed.
func (j *journal) save(all []*candidate) error {
	_ = j.db.Recreate() // the node may have got a new data directory; the old file serves until this succeeds
	wanted := index(all)
	if maps.Equal(wanted, j.saved) {
		return nil
	}
	if err := j.db.Update(func(tx *bbolt.Tx) (err error) {
		bucket := tx.Bucket(j.bucket)
		for header := range j.saved {
			if _, ok := wanted[header]; !ok {
				err = errors.Join(err, bucket.Delete([]byte(header)))
			}
		}
		for _, c := range all {
			if solved, ok := j.saved[c.header()]; !ok || solved != c.Solved {
				var value bytes.Buffer
				err = errors.Join(err, gob.NewEncoder(&value).Encode(c), bucket.Put([]byte(c.header()), value.Bytes()))
			}
		}
		return err
	}); err != nil {
		return j.explain(err)
	}
	j.saved = wanted
	return nil
}

func (j *journal) explain(err error) error {
	if errors.Is(err, boltfile.ErrInUse) {
		return node.NewError(node.CodeAlreadyMining, err, "another miner is using "+j.path, "stop it, or use another node")
	}
	if errors.Is(err, boltfile.ErrDamaged) {
		return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("cannot read the miner's blocks in %s: %v", j.path, err),
			"the file is damaged: delete it, which loses only the blocks that were not submitted yet, or name another with --state-file")
	}
	return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("cannot keep the miner's blocks in %s: %v", j.path, err),
		"name another file with --state-file")
}
