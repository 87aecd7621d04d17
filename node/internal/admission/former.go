package admission

// This file moves the state of a network out of the data directory, and back.
//
// A network's files are together in one directory, except while movingFile names a former directory. The files in that one then
// belong in the data directory. So FinishMove both undoes an interrupted SetAside and completes an interrupted TakeBack.

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/store/atomicfile"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

const (
	formerPrefix = "former-network-"
	movingFile   = "network-move.json"
)

// Files describes the files of a data directory that belong to one network. None needs to exist. No store may be open while they
// are moved.
type Files struct {
	Dir      string
	Data     []string // these are moved
	Settings []string // these are copied, so that the node also keeps them
	Identity string   // it is copied too, so that a node can run in the former directory
}

// Former returns the directories into which state has been set aside.
func (f Files) Former() (dirs []string, err error) {
	entries, err := os.ReadDir(f.Dir)
	for _, e := range entries {
		if e.IsDir() && strings.HasPrefix(e.Name(), formerPrefix) {
			dirs = append(dirs, filepath.Join(f.Dir, e.Name()))
		}
	}
	return dirs, err
}

// SetAside moves the state to a new directory in the data directory, and returns its path.
func (f Files) SetAside() (former string, err error) {
	if former, err = os.MkdirTemp(f.Dir, formerPrefix); err != nil {
		return "", err
	}
	if err := mirror(f.Dir, former, append([]string{f.Identity}, f.Settings...)); err != nil {
		return "", err
	}
	if err := f.noteMove(former); err != nil {
		return "", err
	}
	if err := move(f.Dir, former, f.Data); err != nil {
		return "", err
	}
	return former, f.noteMove("")
}

// TakeBack moves the state in former to the data directory, whose own state must have been set aside.
func (f Files) TakeBack(former string) error {
	if err := f.noteMove(former); err != nil {
		return err
	}
	return f.FinishMove()
}

// FinishMove brings the files of an interrupted move into the data directory. Call it before any of them is read.
func (f Files) FinishMove() error {
	var name string
	if found, err := storage.LoadChanges(f.Dir, movingFile, &name); !found {
		return nil
	} else if err != nil {
		return err
	}
	former := filepath.Join(f.Dir, filepath.Base(name))
	if _, err := os.Stat(former); err != nil {
		return fmt.Errorf("%s names the directory of an interrupted move: %w", movingFile, err)
	}
	if err := mirror(former, f.Dir, f.Settings); err != nil {
		return err
	}
	if err := move(former, f.Dir, f.Data); err != nil {
		return err
	}
	if err := f.noteMove(""); err != nil {
		return err
	}
	f.removeCopies(former)
	return nil
}

// noteMove records the former directory of a move, or with "" that the move has ended.
func (f Files) noteMove(former string) error {
	return storage.StoreChanges(f.Dir, movingFile, filepath.Base(former), former != "")
}

// removeCopies removes the files of former that the data directory has too, and then former itself if it is empty. What a user
// has put there stays.
func (f Files) removeCopies(former string) {
	for _, name := range append([]string{f.Identity}, f.Settings...) {
		copied, _ := os.ReadFile(filepath.Join(former, name))
		if original, err := os.ReadFile(filepath.Join(f.Dir, name)); err == nil && bytes.Equal(copied, original) {
			_ = os.Remove(filepath.Join(former, name)) // a copy that stays does no harm
		}
	}
	_ = os.Remove(former)
}

// mirror copies the named files, and removes those that from lacks.
func mirror(from, to string, names []string) error {
	for _, name := range names {
		content, err := os.ReadFile(filepath.Join(from, name))
		if err == nil {
			err = atomicfile.Write(filepath.Join(to, name), content)
		} else if errors.Is(err, fs.ErrNotExist) {
			err = os.RemoveAll(filepath.Join(to, name))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func move(from, to string, names []string) error {
	for _, name := range names {
		err := os.Rename(filepath.Join(from, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(atomicfile.SyncDir(to), atomicfile.SyncDir(from))
}
