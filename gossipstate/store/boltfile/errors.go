package boltfile

import (
	"errors"
	"fmt"
	"syscall"

	berrors "go.etcd.io/bbolt/errors"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
)

var (
	// ErrInUse means that another process, or another File in this process, has the file open.
	ErrInUse = errors.New("the file is in use")
	// ErrClosed means that the file has been closed.
	ErrClosed = errors.New("the file is closed")
	// ErrDamaged matches errors about the contents of a file, as opposed to a failure to read or write it.
	ErrDamaged = errors.New("the file is damaged")
)

// errFull is what callers match a full disk with, on every system.
const errFull = syscall.ENOSPC

// damage describes what is wrong with a file.
type damage string

func (d damage) Error() string        { return string(d) }
func (d damage) Is(target error) bool { return target == ErrDamaged }

func damagef(format string, args ...any) error { return damage(fmt.Sprintf(format, args...)) }

// translate turns bbolt's errors into this package's, and makes a full disk or an exhausted quota match syscall.ENOSPC.
func translate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, berrors.ErrDatabaseNotOpen):
		return ErrClosed
	case errors.Is(err, berrors.ErrTimeout):
		return ErrInUse
	case full(err) && !errors.Is(err, errFull):
		return fmt.Errorf("%w (%w)", err, errFull)
	}
	return err
}

// full looks at the text, because bbolt formats some causes by %s, which hides them.
func full(err error) bool {
	return errno.InText(err, syscall.ENOSPC) || errno.InText(err, syscall.EDQUOT)
}
