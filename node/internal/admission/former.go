package admission

// This file moves the state of a network out of the data directory, and back.
//
// A network's files are together in one directory, except while movingFile names a former directory. The files in that one then
// belong in the data directory. So FinishMove both undoes an interrupted move to a former directory, and completes one from there.

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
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

// SetAside moves the state to a new directory in the data directory, and returns its path. The state in the former directory next
// takes its place, unless that is "".
func (f Files) SetAside(next string) (former string, err error) {
	defer func() { err = errors.Join(err, f.FinishMove()) }()
	if former, err = os.MkdirTemp(f.Dir, formerPrefix); err != nil {
		return "", err
	}
	if err := mirror(f.Dir, former, f.copied()); err != nil {
		return "", err
	}
	if err := f.noteMove(former); err != nil {
		return "", err
	}
	if err := move(f.Dir, former, f.Data); err != nil {
		return "", err
	}
	return former, f.noteMove(next) // one write ends this move and begins the next, so no start finds the node without a state
}

func (f Files) copied() []string { return append([]string{f.Identity}, f.Settings...) }

// FinishMove brings the files of an interrupted move into the data directory, and removes the former directories that are left
// without a state. Call it before any of the files is read.
func (f Files) FinishMove() error {
	if err := f.takeBack(); err != nil {
		return err
	}
	dirs, _ := f.Former() // a directory that stays does no harm
	for _, former := range dirs {
		if !f.mayHaveData(former) {
			f.removeCopies(former)
		}
	}
	return nil
}

// takeBack moves the state of the former directory that movingFile names, if any, to the data directory.
func (f Files) takeBack() error {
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
	return f.noteMove("")
}

func (f Files) mayHaveData(former string) bool {
	return slices.ContainsFunc(f.Data, func(name string) bool {
		_, err := os.Lstat(filepath.Join(former, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// noteMove records the former directory of a move, or with "" that the move has ended.
func (f Files) noteMove(former string) error {
	return storage.StoreChanges(f.Dir, movingFile, filepath.Base(former), former != "")
}

// removeCopies removes the files of former that the data directory has too, and then former itself if it is empty. What a user
// has put there stays.
func (f Files) removeCopies(former string) {
	for _, name := range f.copied() {
		_ = os.Remove(filepath.Join(former, name+"~")) // of an interrupted atomicfile.Write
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
