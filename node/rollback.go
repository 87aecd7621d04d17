// This file prepares a data directory for release 0.2.

package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/store"
)

// AllowRollback lets release 0.2 open the state store of a stopped node, by removing the marks that concern only release 0.1. The store
// is then unprotected from 0.1 until this release runs again. If 0.2 would lose keys too, the error has the code CodeCannotRollBack and
// lists the reasons.
func AllowRollback(dataDir string) (err error) {
	path := filepath.Join(dataDir, storeFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return NewError(CodeNotFound, err, path+" does not exist", "name the node's data directory with --home")
	}
	release, err := LockDir(dataDir, LockInfo{PID: os.Getpid(), Started: time.Now()})
	if err != nil {
		if locked, ok := errors.AsType[*Error](err); ok && locked.Code == CodeDataDirLocked {
			locked.Hint = "stop the node first"
		}
		return err
	}
	defer func() { err = errors.Join(err, release()) }()
	st, damaged, err := store.Open(path, time.Now())
	if err != nil {
		return storeError(path, err)
	}
	defer func() { err = errors.Join(err, st.Close()) }()
	if damaged != nil {
		return NewError(CodeStoreUnreadable, damaged, damaged.Error(), "start the node with this release, so that it recovers its state from its peers")
	}
	marks, err := st.Marks()
	if err != nil {
		return storeError(path, err)
	}
	if marks = slices.DeleteFunc(marks, func(m string) bool { return strings.HasPrefix(m, store.MarkOnlyFirstRelease) }); len(marks) > 0 {
		return NewError(CodeCannotRollBack, nil, "release 0.2 would lose keys: "+strings.Join(marks, "; "),
			"start the node with this release, and set those keys again or delete them")
	}
	if err := st.SetMarks(nil); err != nil {
		return storeError(path, err)
	}
	return nil
}
