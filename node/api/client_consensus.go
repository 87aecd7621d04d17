package api

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/consensus"
)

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

// Consensus returns the node's view of the voter group. Without configured voters, the error is an *Error with the code no-voters.
func (c *Client) Consensus(ctx context.Context) (ConsensusStatus, error) {
	return c.operateGroup(ctx, http.MethodGet, "")
}

// AddVoter adds a peer to the group, and returns once it votes. who is a peer ID, a name or a unique ID suffix.
func (c *Client) AddVoter(ctx context.Context, who string) (ConsensusStatus, error) {
	return c.operateGroup(ctx, http.MethodPut, "/voters/"+url.PathEscape(who))
}

// RemoveVoter removes a voter from the group. who is as for AddVoter.
func (c *Client) RemoveVoter(ctx context.Context, who string) (ConsensusStatus, error) {
	return c.operateGroup(ctx, http.MethodDelete, "/voters/"+url.PathEscape(who))
}

// ResetConsensus discards the node's consensus log and the group that it knows. See consensus.Client.Reset.
func (c *Client) ResetConsensus(ctx context.Context) (ConsensusStatus, error) {
	return c.operateGroup(ctx, http.MethodPost, "/reset")
}

// RecoverConsensus founds a successor group from the node's log. See consensus.Client.Recover.
func (c *Client) RecoverConsensus(ctx context.Context) (ConsensusStatus, error) {
	return c.operateGroup(ctx, http.MethodPost, "/recover")
}

func (c *Client) operateGroup(ctx context.Context, method, path string) (ConsensusStatus, error) {
	return call[ConsensusStatus](ctx, c, method, consensusPath+path, nil)
}

// WithTotalOrder returns a copy of the client whose WatchBroadcast and consumer methods use the total-order log.
func (c *Client) WithTotalOrder() *Client {
	d := *c
	d.order = OrderTotal
	return &d
}
