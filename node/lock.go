// This file holds the lock on the data directory.

package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/gofrs/flock"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
)

// LockInfo is the content of the LOCK file in a data directory. It describes the process that holds the lock, or one that
// died holding it.
type LockInfo struct {
	PID     int       `json:"pid"`
	Started time.Time `json:"started"`
	API     string    `json:"api"` // the address of its API, such as unix:PATH or off
}

// ReadLock reads the LOCK file of a data directory. It does not test whether the lock is held, because testing takes the
// lock briefly and could make a starting node fail. The error is fs.ErrNotExist if no node has used the directory. ReadLock
// also returns an error if the last holder released the lock.
func ReadLock(dir string) (LockInfo, error) {
	text, err := os.ReadFile(filepath.Join(dir, lockFile))
	if err != nil {
		return LockInfo{}, err
	}
	var info LockInfo
	if err := json.Unmarshal(text, &info); err != nil {
		return LockInfo{}, fmt.Errorf("%s: %w", filepath.Join(dir, lockFile), err)
	}
	return info, nil
}

// LockDir locks the data directory and writes info to its LOCK file, creating the directory with mode 0700 if needed. If
// another process holds the lock, it returns an *Error with the code data-dir-locked. The lock is held until release is
// called or the process exits.
func LockDir(dir string, info LockInfo) (release func() error, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, dirUnusable(dir, err)
	}
	file := filepath.Join(dir, lockFile)
	locked := file
	if runtime.GOOS == "windows" {
		locked += ".held" // a lock there also blocks reading and writing the file
	}
	lock := flock.New(locked, flock.SetFlag(os.O_CREATE|os.O_RDWR), flock.SetPermissions(0o644))
	switch taken, err := lock.TryLock(); {
	case err != nil:
		return nil, dirUnusable(dir, err)
	case !taken:
		return nil, dirLocked(dir)
	}
	text, err := json.Marshal(info)
	if err != nil {
		panic(fmt.Sprintf("node: encode lock: %v", err))
	}
	// The lock holds without the text, which a full disk may refuse.
	if err := overwrite(file, append(text, '\n')); err != nil && !isDiskFull(err) {
		return nil, errors.Join(dirUnusable(dir, err), lock.Unlock())
	}
	return func() error {
		_ = overwrite(file, []byte{'\n'}) // a failure looks the same as a process that died
		return lock.Unlock()
	}, nil
}

// overwrite replaces the text of a file in place, because a rename would replace the locked file. It keeps the file's block, which a
// full disk would not give back. After an error the file is empty.
func overwrite(file string, text []byte) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	if _, err = f.Write(text); err != nil {
		text = nil
	}
	return errors.Join(err, f.Truncate(int64(len(text))), f.Close())
}

func isDiskFull(err error) bool {
	return errno.Is(err, syscall.ENOSPC) || errno.Is(err, syscall.EDQUOT)
}

func dirLocked(dir string) error {
	holder := "another process"
	if info, err := ReadLock(dir); err == nil {
		holder = fmt.Sprintf("pid %d since %s", info.PID, info.Started.Local().Format("2006-01-02 15:04"))
	}
	return NewError(CodeDataDirLocked, nil, fmt.Sprintf("%s is in use by %s", dir, holder),
		"stop that node first; to run a second node, give it its own --home, or use 'p2pnode testnet up'")
}

func dirUnusable(dir string, cause error) error {
	switch {
	case isDiskFull(cause):
		return NewError(CodeDiskFull, cause, "no space left in "+dir, "")
	case errors.Is(cause, fs.ErrPermission), errno.Is(cause, syscall.EROFS), errors.Is(cause, syscall.ENOTDIR):
		return NewError(CodeStoreUnreadable, cause, fmt.Sprintf("the data directory %s can't be used: %v", dir, cause), "choose another directory with --home")
	default:
		return fmt.Errorf("data directory %s: %w", dir, cause)
	}
}
