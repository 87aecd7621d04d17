package api

// This file holds the types and the client methods of sessions and locks.

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// eventLock is the event of GET /v1/watch/locks.
const eventLock = "lock"

// Lock describes a lock and its holder. If the lock is free, only Name is set.
type Lock struct {
	Name       string  `json:"name"`
	Held       bool    `json:"held"`
	Holder     string  `json:"holder,omitempty" doc:"the node on which the holder's session was opened"`
	Token      Uint64  `json:"token,omitempty" doc:"the fencing token, larger than that of every earlier grant of this lock"`
	Value      []byte  `json:"value,omitempty"` // base64
	Text       *string `json:"text,omitempty" doc:"the value as text, if it is printable UTF-8"`
	Since      Time    `json:"since" doc:"when the lock was granted, by the leader's clock"`
	TTLSeconds float64 `json:"ttl_seconds,omitempty"`
	Waiters    int     `json:"waiters"`
	Broken     bool    `json:"broken,omitempty" doc:"the session can no longer be renewed, and the lock is freed when its TTL ends"`
}

// Session is a time-limited owner of locks.
type Session struct {
	ID         Uint64  `json:"id"`
	TTLSeconds float64 `json:"ttl_seconds"`
	Locks      []Lock  `json:"locks" doc:"the locks that the session holds; rely on them for 0.9 TTL from when the request was sent"`
}

// Claim is the result of a request for a lock.
type Claim struct {
	Granted bool `json:"granted" doc:"if false, the session waits: repeat the request"`
	Lock    Lock `json:"lock"`
}

const (
	lockPath    = "/v1/locks/"
	sessionPath = "/v1/sessions/"
)

func boolParam(b bool) string {
	if b {
		return "true"
	}
	return ""
}

// remoteSessions implements consensus.Sessions over the API.
type remoteSessions struct{ client *Client }

func (r remoteSessions) OpenSession(ctx context.Context, ttl time.Duration) (consensus.Session, error) {
	s, err := r.client.OpenSession(ctx, ttl)
	return s.native(), withSentinel(err)
}

func (r remoteSessions) RenewSession(ctx context.Context, session uint64) (consensus.Session, error) {
	s, err := r.client.RenewSession(ctx, Uint64(session))
	return s.native(), withSentinel(err)
}

func (r remoteSessions) CloseSession(ctx context.Context, session uint64) error {
	return withSentinel(r.client.CloseSession(ctx, Uint64(session)))
}

func (r remoteSessions) Acquire(ctx context.Context, session uint64, name string, o consensus.AcquireOptions) (consensus.Claim, error) {
	claim, err := r.client.AcquireLock(ctx, Uint64(session), name, o)
	return consensus.Claim{Granted: claim.Granted, Holder: claim.Lock.native()}, withSentinel(err)
}

func (s Session) native() consensus.Session {
	return consensus.Session{ID: uint64(s.ID), TTL: time.Duration(s.TTLSeconds * float64(time.Second)), Locks: list(s.Locks, Lock.native)}
}

func (l Lock) native() consensus.Holder {
	id, _ := peer.Decode(l.Holder) // "" if the lock is free
	return consensus.Holder{
		Name: l.Name, Peer: id, Value: l.Value, Token: uint64(l.Token), Since: l.Since.Time,
		TTL: time.Duration(l.TTLSeconds * float64(time.Second)), Waiters: l.Waiters, Broken: l.Broken,
	}
}

// sentinels are the errors of package consensus that correspond to error codes.
var sentinels = map[string]error{
	node.CodeNoSession: consensus.ErrNoSession,
	node.CodeLockHeld:  consensus.ErrLockHeld,
	node.CodeTooSoon:   consensus.ErrTooSoon,
	node.CodeNoQuorum:  consensus.ErrNoQuorum,
	node.CodeStopped:   consensus.ErrUnavailable,
	node.CodeNotReady:  consensus.ErrUnavailable,
}

// withSentinel makes an error of the API match the corresponding error of package consensus too.
func withSentinel(err error) error {
	var response *Error
	switch {
	case errors.As(err, &response) && sentinels[response.Code] != nil:
		return sentinelError{err, sentinels[response.Code]}
	case errors.As(err, new(*UnreachableError)):
		return sentinelError{err, consensus.ErrUnavailable}
	}
	return err
}

type sentinelError struct {
	error
	sentinel error
}

func (e sentinelError) Unwrap() []error { return []error{e.error, e.sentinel} }
