// Package atomicfile writes files so that a crash leaves either the old or the new content. Each function returns once the content and
// the name are on disk. Files have mode 0600. Windows cannot replace a file that is being read, so a replacement is retried there for
// up to two seconds.
//
// Not a supported API: it may change in any release.
package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/rogpeppe/go-internal/robustio"
)

// Write replaces the file at path with data, and creates missing directories. It is meant for the program's own directories: the
// temporary file is always path + "~", so that crashes do not accumulate them. Calls for one path must not overlap.
func Write(path string, data []byte) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	temp, err := os.OpenFile(path+"~", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	return commit(temp, path, content(data), robustio.Rename)
}

// Replace replaces the file at path with the output of write, unless write fails. The directory must exist. No other file in it is
// overwritten, and calls may overlap.
func Replace(path string, write func(io.Writer) error) error {
	temp, err := uniqueTemp(path)
	if err != nil {
		return err
	}
	return commit(temp, path, write, robustio.Rename)
}

// Create writes a new file, and creates missing directories. If path exists, it is unchanged and the error matches fs.ErrExist.
func Create(path string, data []byte) error {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	temp, err := uniqueTemp(path)
	if err != nil {
		return err
	}
	return commit(temp, path, content(data), os.Link) // unlike a rename, a link does not overwrite
}

// SyncDir makes the creation, renaming and removal of files in dir durable. It does nothing where a directory cannot be synced, as on
// some network file systems.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		flushWindowsDir(dir)
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err = d.Sync(); errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil
	}
	return errors.Join(err, d.Close())
}

// flushWindowsDir ignores errors, because Windows does not promise that a directory can be flushed.
func flushWindowsDir(dir string) {
	const backupSemantics = 0x02000000 // FILE_FLAG_BACKUP_SEMANTICS; a flush needs a writable handle
	if d, err := os.OpenFile(dir, os.O_RDWR|backupSemantics, 0); err == nil {
		_, _ = d.Sync(), d.Close()
	}
}

// commit fills and closes temp, and gives it the name path. It removes the temporary name in every case.
func commit(temp *os.File, path string, write func(io.Writer) error, name func(from, to string) error) error {
	err := write(temp)
	if err == nil {
		err = temp.Sync()
	}
	if closed := temp.Close(); err == nil {
		err = closed
	}
	if err == nil {
		err = name(temp.Name(), path)
	}
	_ = os.Remove(temp.Name()) // already gone after a rename
	if err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

func uniqueTemp(path string) (*os.File, error) {
	return os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
}

func content(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// makeDir durably creates dir and its parents, if they are missing.
func makeDir(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := makeDir(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return SyncDir(parent)
}
