package store

import (
	"errors"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/store/boltfile"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

var (
	// ErrInUse means that another process, or another Store in this process, has the file open.
	ErrInUse = errors.New("state store is in use")
	// ErrClosed means that the store has been closed.
	ErrClosed = errors.New("state store is closed")
	// ErrGenerationExhausted means that no generation is larger than the one that must be exceeded.
	ErrGenerationExhausted = errors.New("no larger generation is left")
)

// CorruptError reports that the file is damaged, and what Open did with it.
type CorruptError struct {
	Path       string   // path of the store
	Quarantine string   // where Open moved the damaged file; "" if it was not moved
	Pruned     []string // older damaged files that Open deleted, oldest first; the newest three are kept
	Err        error    // the damage that was found
}

func (e *CorruptError) Error() string {
	if e.Quarantine == "" {
		return fmt.Sprintf("state store %s is damaged: %v", e.Path, e.Err)
	}
	text := fmt.Sprintf("state store %s is damaged: %v; it was moved to %s", e.Path, e.Err, e.Quarantine)
	if len(e.Pruned) > 0 {
		text += fmt.Sprintf(", and older damaged files were deleted: %s", strings.Join(e.Pruned, ", "))
	}
	return text
}

// Unwrap returns Err.
func (e *CorruptError) Unwrap() error { return e.Err }

// FormatError reports that the file has a data format that this version cannot read. The file was not modified.
type FormatError struct {
	Path       string
	Have, Want uint32
}

func (e *FormatError) Error() string {
	if e.Have > e.Want {
		return fmt.Sprintf("state store %s has data format %d, written by a newer version; this one reads %d", e.Path, e.Have, e.Want)
	}
	return fmt.Sprintf("state store %s has data format %d; this version reads %d", e.Path, e.Have, e.Want)
}

// RecordError identifies a record that was found damaged when it was read.
type RecordError struct {
	Topic string
	Owner wire.ID
	Key   string // "" for the owner's digest
	Err   error  // an error of package wire if the decoder rejected the record
}

func (e *RecordError) Error() string {
	if e.Key == "" {
		return fmt.Sprintf("digest of %s on %s: %v", e.Owner, e.Topic, e.Err)
	}
	return fmt.Sprintf("entry %q of %s on %s: %v", e.Key, e.Owner, e.Topic, e.Err)
}

// Unwrap returns Err.
func (e *RecordError) Unwrap() error { return e.Err }

var (
	errChecksum = errors.New("checksum mismatch")
	errNoDigest = errors.New("missing, although the owner has entries")
)

// damage is an error that makes Open rename the file as damaged.
type damage string

func (d damage) Error() string        { return string(d) }
func (d damage) Is(target error) bool { return target == boltfile.ErrDamaged }

func damagef(format string, args ...any) error { return damage(fmt.Sprintf(format, args...)) }

// explain turns the errors of the file into this package's, and says what was being done.
func (s *Store) explain(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, boltfile.ErrClosed):
		return ErrClosed
	case errors.Is(err, boltfile.ErrInUse):
		return fmt.Errorf("%w: %s", ErrInUse, s.path)
	case errors.Is(err, boltfile.ErrDamaged):
		return &CorruptError{Path: s.path, Err: fmt.Errorf("%s: %w", what, err)}
	}
	return fmt.Errorf("state store: %s: %w", what, err)
}
