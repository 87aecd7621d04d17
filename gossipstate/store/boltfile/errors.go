package boltfile

import (
	"errors"
	"fmt"
	"strings"
	"syscall"

	berrors "go.etcd.io/bbolt/errors"
)

var (
	// ErrInUse means that another process, or another File in this process, has the file open.
	ErrInUse = errors.New("the file is in use")
	// ErrClosed means that the file has been closed.
	ErrClosed = errors.New("the file is closed")
	// ErrDamaged matches errors about the contents of a file, as opposed to a failure to read or write it.
	ErrDamaged = errors.New("the file is damaged")
)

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
	case !errors.Is(err, syscall.ENOSPC) && full(err.Error()):
		return fmt.Errorf("%w (%w)", err, syscall.ENOSPC)
	}
	return err
}

// full looks at the text, because bbolt formats some causes by %s, which hides them.
func full(text string) bool {
	return strings.Contains(text, syscall.ENOSPC.Error()) || strings.Contains(text, syscall.EDQUOT.Error())
}
