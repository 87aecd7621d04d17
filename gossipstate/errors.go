package gossipstate

import (
	"errors"
	"fmt"
)

// Errors of Apply and Prepare. Package wire rejects an update earlier with ErrMalformed, ErrTooLarge or ErrBadSignature.
var (
	// ErrRootMismatch means that applying the update to the local copy does not produce the root in its signed digest.
	ErrRootMismatch = errors.New("root does not match the digest")
	// ErrDiverged means that the update is newer than the local copy but lacks some of its writes, because the owner started with an
	// older or empty store. The local copy is kept until the owner has merged it; see State.PrepareMerge.
	ErrDiverged = errors.New("the owner has lost writes that this replica holds")
	// ErrLimit means that this replica already holds Config.MaxOwners owners.
	ErrLimit = errors.New("replica is full")
	// ErrClockExhausted means that the key's clock has reached its maximum, so the key can no longer be written.
	ErrClockExhausted = errors.New("clock of the key is exhausted")
	// errVersionExhausted means that the owner's version has reached its maximum.
	errVersionExhausted = errors.New("version of the owner is exhausted")
	// ErrNotFound means that the key does not exist.
	ErrNotFound = errors.New("no such key")
)

// KeyError reports why a key cannot be written.
type KeyError struct {
	Key    string
	Reason string
}

func (e *KeyError) Error() string { return fmt.Sprintf("key %.80q: %s", e.Key, e.Reason) }

// ValueTooLargeError reports a value that exceeds the size limit that every node enforces.
type ValueTooLargeError struct {
	Key         string
	Size, Limit int // bytes
}

func (e *ValueTooLargeError) Error() string {
	return fmt.Sprintf("value of key %.80q is %d bytes, the limit is %d", e.Key, e.Size, e.Limit)
}

// QuotaError reports a write that would exceed the owner's quota on the topic: see Self.Quota.
type QuotaError struct {
	What        string // "entries" or "bytes"
	Size, Limit int
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("this node would hold %d %s of its own on the topic, the limit is %d", e.Size, e.What, e.Limit)
}
