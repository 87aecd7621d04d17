package api

// This file holds the types and the client methods of sessions and locks.

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// EventLock is the event of GET /v1/watch/locks.
const EventLock = "lock"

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

// call sends a request without a body and decodes the response.
func call[T any](ctx context.Context, c *Client, method, path string, query url.Values) (none T, _ error) {
	req, err := c.request(ctx, method, path, query, nil)
	if err != nil {
		return none, err
	}
	return do[T](c, req)
}

// OpenSession opens a session that ends unless it is renewed within ttl, which is 2 s to 60 s, or 0 for the default. Most programs use
// Campaign instead.
func (c *Client) OpenSession(ctx context.Context, ttl time.Duration) (Session, error) {
	return call[Session](ctx, c, http.MethodPost, "/v1/sessions", params("ttl", durationParam(ttl)))
}

// RenewSession extends a session. If it has ended, the error has the code no-session.
func (c *Client) RenewSession(ctx context.Context, session Uint64) (Session, error) {
	return call[Session](ctx, c, http.MethodPost, sessionPath+session.String()+"/renew", nil)
}

// CloseSession ends a session and releases its locks. It succeeds if the session has already ended.
func (c *Client) CloseSession(ctx context.Context, session Uint64) error {
	_, err := call[json.RawMessage](ctx, c, http.MethodDelete, sessionPath+session.String(), nil)
	return err
}

// AcquireLock takes a lock for a session or joins its queue, and renews the session.
func (c *Client) AcquireLock(ctx context.Context, session Uint64, name string, o consensus.AcquireOptions) (Claim, error) {
	query := params("session", session.String(), "try", boolParam(o.Try), "wait", durationParam(o.Wait), "once_per", durationParam(o.OncePer))
	if o.Limit != 0 && o.Limit != 1 {
		query.Set("limit", strconv.Itoa(o.Limit))
	}
	return callNamed[Claim](ctx, c, http.MethodPut, "lock", lockPath, name, query, o.Value)
}

// ReleaseLock releases one lock of a session, or leaves the lock's queue.
func (c *Client) ReleaseLock(ctx context.Context, session Uint64, name string) error {
	_, err := callNamed[json.RawMessage](ctx, c, http.MethodDelete, "lock", lockPath, name, params("session", session.String()), nil)
	return err
}

// BreakLock refuses further renewals of the session that holds a lock with the given token. It needs the scope admin.
func (c *Client) BreakLock(ctx context.Context, name string, token Uint64) (Lock, error) {
	if err := gossipstate.CheckName("lock", name); err != nil {
		return Lock{}, invalidName(err)
	}
	return call[Lock](ctx, c, http.MethodPost, lockPath+name+"/break", params("token", token.String()))
}

// Locks returns a Lock for each holder, sorted by name and token. The result may be out of date unless consistent is set.
func (c *Client) Locks(ctx context.Context, consistent bool) ([]Lock, error) {
	page, err := get[Page[Lock]](ctx, c, "/v1/locks", params("consistent", boolParam(consistent)))
	return page.Items, err
}

// Lock returns one lock with its oldest holder, if any. The result may be out of date unless consistent is set.
func (c *Client) Lock(ctx context.Context, name string, consistent bool) (Lock, error) {
	return callNamed[Lock](ctx, c, http.MethodGet, "lock", lockPath, name, params("consistent", boolParam(consistent)), nil)
}

// WatchLocks yields the state of a lock, and again whenever it is granted, broken or freed. For the name "" it does so for all locks.
// An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchLocks(ctx context.Context, name string) iter.Seq2[Lock, error] {
	return watchStream(ctx, c, func() streamReader[Lock] { return &lockReader{name: name, known: map[string]Lock{}} })
}

// Campaign waits until it holds the named lock, as consensus.Campaign does. The lease is renewed and timed in this process, so it
// survives a short restart of the node, and ends on time if the node hangs.
func (c *Client) Campaign(ctx context.Context, name string, o consensus.CampaignOptions) (*consensus.Lease, error) {
	lease, err := consensus.Campaign(ctx, remoteSessions{c}, name, o)
	if errors.As(err, new(*gossipstate.NameError)) || errors.As(err, new(*consensus.LimitError)) {
		return nil, problem(node.CodeValidation, err.Error(), "")
	}
	return lease, err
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
