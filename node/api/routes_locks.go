package api

// This file holds the routes of sessions and locks.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/input"
)

func (s *Server) registerLocks(api huma.API) {
	route(api, operation(api, http.MethodPost, "/v1/sessions", "session-open", "Open a session, which holds locks for as long as it is renewed"),
		withConsensus(s, openSession))
	route(api, operation(api, http.MethodPost, sessionPath+"{id}/renew", "session-renew", "Renew a session, and list its locks"),
		withConsensus(s, renewSession))
	route(api, operation(api, http.MethodDelete, sessionPath+"{id}", "session-close", "End a session and release its locks"),
		withConsensus(s, closeSession))
	route(api, operation(api, http.MethodGet, "/v1/locks", "lock-list", "List the holders of all locks, sorted by name and token"), withConsensus(s, listLocks))
	route(api, operation(api, http.MethodGet, lockPath+"{name}", "lock-get", "Get a lock and its oldest holder"), withConsensus(s, getLock))
	acquire := operation(api, http.MethodPut, lockPath+"{name}", "lock-acquire",
		"Take a lock or join its queue, and renew the session; the request body is the lock's value of at most 128 bytes")
	acquire.MaxBodyBytes = 64 << 10 // above the limit of a value, so that the error comes from the check that names it
	acquire.RequestBody = &huma.RequestBody{}
	route(api, acquire, withConsensus(s, acquireLock))
	route(api, operation(api, http.MethodDelete, lockPath+"{name}", "lock-release", "Release a lock, or leave its queue"), withConsensus(s, releaseLock))
	route(api, operation(api, http.MethodPost, lockPath+"{name}/break", "lock-break", "Refuse the holder's renewals, so that the lock is freed when its TTL ends"),
		withConsensus(s, breakLock))
	registerStream(api, operation(api, http.MethodGet, "/v1/watch/locks", "lock-watch", "Stream the holders of locks, starting with the present ones"),
		map[string]any{eventLock: Lock{}, EventGap: Gap{}}, s.watchLocks)
}

// withConsensus makes a handler of a function that uses the node's consensus client.
func withConsensus[I, O any](s *Server, f func(context.Context, *consensus.Client, *I) (O, error)) func(context.Context, *I) (*output[O], error) {
	return func(ctx context.Context, in *I) (*output[O], error) {
		out, err := f(ctx, s.node.Consensus(), in)
		if err != nil {
			return nil, s.lockError(err)
		}
		return &output[O]{out}, nil
	}
}

// lockError converts an error of sessions, locks or the log.
func (s *Server) lockError(err error) *Error {
	switch {
	case errors.As(err, new(*consensus.LimitError)):
		return problem(node.CodeValidation, err.Error(), "")
	case errors.Is(err, consensus.ErrNoSession):
		return problem(node.CodeNoSession, err.Error(), "stop using its locks, and open a new session")
	case errors.Is(err, consensus.ErrLockHeld):
		return problem(node.CodeLockHeld, err.Error(), "wait for the lock instead of trying once")
	case errors.Is(err, consensus.ErrTooSoon):
		return problem(node.CodeTooSoon, err.Error(), "")
	case errors.Is(err, consensus.ErrNotHolder):
		return problem(node.CodeNotHolder, err.Error(), "'p2pnode lock ls --consistent' shows the present holders")
	case errors.Is(err, consensus.ErrTooManySessions), errors.Is(err, consensus.ErrTooManyLocks):
		return problem(node.CodeTooManyLocks, err.Error(), "release locks and close sessions that are no longer needed")
	}
	return s.fail(err, "")
}

func lockOf(h consensus.Holder) Lock {
	l := Lock{
		Name: h.Name, Held: h.Token != 0, Holder: text(h.Peer), Token: Uint64(h.Token), Value: h.Value, Since: stamp(h.Since),
		TTLSeconds: h.TTL.Seconds(), Waiters: h.Waiters, Broken: h.Broken,
	}
	if len(h.Value) > 0 {
		l.Text = printed(h.Value)
	}
	return l
}

func sessionOf(ctx context.Context, s consensus.Session) Session {
	return Session{Uint64(rightsOf(ctx).showSession(s.ID)), s.TTL.Seconds(), visibleLocks(ctx, s.Locks)}
}

// visibleLocks converts the holders of the locks that the request of ctx may use.
func visibleLocks(ctx context.Context, holders []consensus.Holder) []Lock {
	return slices.DeleteFunc(list(holders, lockOf), func(l Lock) bool { return !rightsOf(ctx).mayUseLock(l.Name) })
}

// optionalDuration parses a query parameter. "" is 0.
func optionalDuration(name, value string) (time.Duration, error) {
	d, err := input.Duration(value)
	if value != "" && err != nil {
		return 0, invalid("query."+name, value, "is not a duration such as 5s")
	}
	return d, nil
}

type openSessionInput struct {
	TTL string `query:"ttl" maxLength:"32" doc:"the session ends unless it is renewed within this time: 2s to 60s; default: ten election timeouts"`
}

func openSession(ctx context.Context, c *consensus.Client, in *openSessionInput) (Session, error) {
	ttl, err := optionalDuration("ttl", in.TTL)
	if err != nil {
		return Session{}, err
	}
	session, err := c.OpenSession(ctx, ttl)
	return sessionOf(ctx, session), err
}

// decimalParam is a Uint64 in a path or a query. huma would parse a bare one as a number, and then refuse it for not being a string.
type decimalParam struct{ Uint64 }

func (p decimalParam) value() uint64 { return uint64(p.Uint64) }

type sessionInput struct {
	ID decimalParam `path:"id"`
}

func renewSession(ctx context.Context, c *consensus.Client, in *sessionInput) (Session, error) {
	session, err := c.RenewSession(ctx, rightsOf(ctx).realSession(in.ID.value()))
	return sessionOf(ctx, session), err
}

func closeSession(ctx context.Context, c *consensus.Client, in *sessionInput) (Session, error) {
	id := rightsOf(ctx).realSession(in.ID.value())
	return sessionOf(ctx, consensus.Session{ID: id}), c.CloseSession(ctx, id)
}

type listLocksInput struct {
	Consistent bool `query:"consistent" doc:"ask the leader; default: read what gossip has brought, which may be out of date"`
}

func listLocks(ctx context.Context, c *consensus.Client, in *listLocksInput) (Page[Lock], error) {
	holders, err := c.Locks(ctx, consensus.LocksOptions{Consistent: in.Consistent})
	return Page[Lock]{Items: visibleLocks(ctx, holders)}, err
}

type getLockInput struct {
	Name       string `path:"name" doc:"1 to 64 characters of a-z, 0-9, '.', '_' and '-'"`
	Consistent bool   `query:"consistent" doc:"ask the leader; default: read what gossip has brought, which may be out of date"`
}

func getLock(ctx context.Context, c *consensus.Client, in *getLockInput) (Lock, error) {
	if err := checkLock(ctx, in.Name); err != nil {
		return Lock{}, err
	}
	return findHolder(ctx, c, consensus.LocksOptions{Name: in.Name, Consistent: in.Consistent}, 0)
}

// findHolder describes a lock by the holder with the given token, or else by its oldest holder.
func findHolder(ctx context.Context, c *consensus.Client, o consensus.LocksOptions, token uint64) (Lock, error) {
	holders, err := c.Locks(ctx, o)
	if len(holders) == 0 {
		return Lock{Name: o.Name}, err
	}
	i := slices.IndexFunc(holders, func(h consensus.Holder) bool { return h.Token == token })
	return lockOf(holders[max(i, 0)]), err
}

type acquireInput struct {
	Name    string       `path:"name" doc:"1 to 64 characters of a-z, 0-9, '.', '_' and '-'"`
	Session decimalParam `query:"session" required:"true"`
	Try     bool         `query:"try" doc:"fail with lock-held instead of joining the queue"`
	Wait    string       `query:"wait" maxLength:"32" doc:"delay the response until the lock is granted, for at most this time: up to 5s, and no more than a third of the TTL"`
	Limit   int          `query:"limit" minimum:"1" maximum:"128" doc:"how many sessions may hold the lock at a time; default: 1"`
	OncePer string       `query:"once_per" maxLength:"32" doc:"fail with too-soon if a request with this parameter got the lock within this time: 1s to 366d"`
	RawBody []byte
}

func acquireLock(ctx context.Context, c *consensus.Client, in *acquireInput) (Claim, error) {
	if err := checkLock(ctx, in.Name); err != nil {
		return Claim{}, err
	}
	wait, err := optionalDuration("wait", in.Wait)
	if err != nil {
		return Claim{}, err
	}
	oncePer, err := optionalDuration("once_per", in.OncePer)
	if err != nil {
		return Claim{}, err
	}
	claim, err := c.Acquire(ctx, rightsOf(ctx).realSession(in.Session.value()), in.Name,
		consensus.AcquireOptions{Value: in.RawBody, Try: in.Try, Wait: wait, Limit: in.Limit, OncePer: oncePer})
	if h := claim.Holder; errors.Is(err, consensus.ErrLockHeld) && h.Token != 0 {
		err = fmt.Errorf("%w: %s is held by %s with token %d", err, h.Name, h.Peer, h.Token)
	}
	return Claim{claim.Granted, lockOf(claim.Holder)}, err
}

type releaseInput struct {
	Name    string       `path:"name"`
	Session decimalParam `query:"session" required:"true"`
}

func releaseLock(ctx context.Context, c *consensus.Client, in *releaseInput) (Lock, error) {
	if err := checkLock(ctx, in.Name); err != nil {
		return Lock{}, err
	}
	if err := c.Release(ctx, rightsOf(ctx).realSession(in.Session.value()), in.Name); err != nil {
		return Lock{}, err
	}
	return getLock(ctx, c, &getLockInput{in.Name, true})
}

type breakInput struct {
	Name  string       `path:"name"`
	Token decimalParam `query:"token" required:"true" doc:"the token of the holder, so that a later holder is not affected"`
}

func breakLock(ctx context.Context, c *consensus.Client, in *breakInput) (Lock, error) {
	if err := c.Break(ctx, in.Name, in.Token.value()); err != nil {
		return Lock{}, err
	}
	return findHolder(ctx, c, consensus.LocksOptions{Name: in.Name, Consistent: true}, in.Token.value())
}

type watchLocksInput struct {
	Name string `query:"name" doc:"only this lock, which is also sent while it is free"`
}

func (s *Server) watchLocks(ctx context.Context, in *watchLocksInput) (func(huma.Context), error) {
	if have := rightsOf(ctx); in.Name == "" && have.limited() {
		return nil, have.outside("all locks")
	}
	if err := checkLock(ctx, in.Name); err != nil {
		return nil, err
	}
	if err := gossipstate.CheckName("lock", in.Name); in.Name != "" && err != nil {
		return nil, invalidName(err)
	}
	if s.node.Consensus().Status().State == consensus.StateOff {
		return nil, s.fail(consensus.ErrNotConfigured, "")
	}
	observe := func(ctx context.Context) iter.Seq2[consensus.Holder, error] {
		return s.node.Consensus().Observe(ctx, in.Name)
	}
	return func(hc huma.Context) {
		relayChanges(s, hc, observe, func(out *sender, h consensus.Holder) (bool, error) { return false, out.sendNext(eventLock, lockOf(h)) })
	}, nil
}
