package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
)

// Client is a client for the API of one node. It is safe for concurrent use.
//
// Its methods return an *Error for an error response, an *UnreachableError if the node cannot be reached, and the context's
// error if the context ends first. An argument that identifies a peer is a full peer ID, a node name, or a unique ID suffix of
// at least 4 characters. An argument that identifies a job is its ID, its name, or a unique ID prefix of at least 4 digits.
type Client struct {
	conn      apiclient.Conn
	topic     string
	order     string                 // OrderTotal, or ""
	reconnect *apiclient.Reconnector // nil without WithReconnect

	withoutValues bool
}

// UnreachableError reports that no node responds at Addr.
type UnreachableError struct {
	Addr string
	Err  error
}

func (e *UnreachableError) Error() string {
	return fmt.Sprintf("no node answers at %s: %v", e.Addr, e.Err)
}

// Unwrap returns the connection error.
func (e *UnreachableError) Unwrap() error { return e.Err }

// Stale reports whether Addr is a unix socket that refuses connections, which means that a node died and left it behind. It is
// always false for a TCP address.
func (e *UnreachableError) Stale() bool {
	path, isSocket := strings.CutPrefix(e.Addr, "unix:")
	if !isSocket || !errno.Is(e.Err, syscall.ECONNREFUSED) {
		return false
	}
	if runtime.GOOS == "windows" { // it also refuses connections to a path that does not exist
		_, err := os.Lstat(path)
		return err == nil
	}
	return true
}

// NewClient returns a client for the node at addr: unix:PATH, tcp://HOST:PORT or https://HOST:PORT. For https, the certificate
// must chain to one of the system's root CAs. NewClient does not connect.
func NewClient(addr string) (*Client, error) {
	conn, err := apiclient.New(addr)
	if err != nil {
		return nil, clientError(err)
	}
	return &Client{conn: *conn}, nil
}

// Addr returns the address that was passed to NewClient.
func (c *Client) Addr() string { return c.conn.Addr }

// WithTopic returns a copy of the client whose state and job methods use the given topic. "" selects the node's first topic.
func (c *Client) WithTopic(topic string) *Client {
	d := *c
	d.topic = topic
	return &d
}

// WithToken returns a copy of the client that sends a bearer token, which a node requires over TCP. The token is sent to
// another machine only over https; otherwise every call returns a *ListenError.
func (c *Client) WithToken(token string) *Client {
	d := *c
	d.conn.Token = token
	return &d
}

// Close closes idle connections. It does not interrupt calls in progress.
func (c *Client) Close() { c.conn.HTTP.CloseIdleConnections() }

// Livez runs the liveness probe, which succeeds if the process serves requests and its event loop runs. It fails like Readyz.
func (c *Client) Livez(ctx context.Context) (Health, error) {
	return c.probe(ctx, "/livez")
}

// Readyz runs the readiness probe. If the node is not ready, the Health gives the reasons and the error is an *Error with the
// code not-ready.
func (c *Client) Readyz(ctx context.Context) (Health, error) {
	return c.probe(ctx, "/readyz")
}

func (c *Client) probe(ctx context.Context, path string) (Health, error) {
	var h Health
	if err := c.conn.Probe(ctx, path, &h); err != nil {
		return Health{}, clientError(err)
	}
	return h, h.notReady()
}

// Health returns the results of all health checks. A failed check is not an error.
func (c *Client) Health(ctx context.Context) (Health, error) {
	return get[Health](ctx, c, "/v1/health", nil)
}

// HealthOfAll is like Health, and adds checks for the other members; see node.Node.HealthOfAll.
func (c *Client) HealthOfAll(ctx context.Context) (Health, error) {
	return get[Health](ctx, c, "/v1/health", params("all", "true"))
}

// Status returns a summary of the node.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status", nil)
}

// StatusWithUserKeys is like Status, and sets TopicStatus.UserKeys. The node reads all keys for that. A node of release 0.9
// leaves it nil.
func (c *Client) StatusWithUserKeys(ctx context.Context) (Status, error) {
	s, err := get[Status](ctx, c, "/v1/status", params("user_keys", "true"))
	if e, ok := errors.AsType[*Error](err); ok && e.Code == node.CodeValidation { // it does not know the parameter
		return c.Status(ctx)
	}
	return s, err
}

// Node returns the node's identity and addresses.
func (c *Client) Node(ctx context.Context) (NodeInfo, error) {
	return get[NodeInfo](ctx, c, "/v1/node", nil)
}

// NodeWithSecret is like Node, but its addresses are those with which a peer can join. It needs the scope admin if they have a secret.
func (c *Client) NodeWithSecret(ctx context.Context) (NodeInfo, error) {
	return get[NodeInfo](ctx, c, "/v1/node", url.Values{"secret": {"true"}})
}

// Version returns the node's build and protocol versions.
func (c *Client) Version(ctx context.Context) (Version, error) {
	return get[Version](ctx, c, "/v1/version", nil)
}

// MemberFilter selects members. The zero value selects all.
type MemberFilter struct {
	Status string // alive, suspect, dead or left; empty for all
	Tag    string // NAME, or NAME=VALUE; to require several tags, filter the result with Member.HasTags
}

// Members returns the members of the network that match f, including this node, sorted by ID.
func (c *Client) Members(ctx context.Context, f MemberFilter) ([]Member, error) {
	page, err := get[Page[Member]](ctx, c, "/v1/members", params("status", f.Status, "tag", f.Tag))
	return page.Items, err
}

// Member returns one member and its status history.
func (c *Client) Member(ctx context.Context, who string) (MemberStory, error) {
	return get[MemberStory](ctx, c, "/v1/members/"+url.PathEscape(who), nil)
}

// WatchMembers yields every subsequent change of a member's status, until ctx ends or the caller stops. A zero Transition means
// that changes were missed; call Members for the current state. An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchMembers(ctx context.Context) iter.Seq2[Transition, error] {
	return watchStream(ctx, c, func() streamReader[Transition] { return &transitionReader{} })
}

// Get returns the merged value of a key, or the given owner's entry if owner is not "". If the key is absent or deleted, the
// error is an *Error with the code not-found.
func (c *Client) Get(ctx context.Context, key, owner string) (Value, error) {
	return get[Value](ctx, c, keyPath(stateKeys, key), c.params("owner", owner))
}

// At returns an earlier version of a key. If the node no longer has it, the error is an *Error with the code not-found.
func (c *Client) At(ctx context.Context, key, owner string, version uint64) (Value, error) {
	return get[Value](ctx, c, keyPath(stateKeys, key), c.params("owner", owner, "at", strconv.FormatUint(version, 10)))
}

// History returns the known versions of a key: the current value, values of other owners that lost a conflict, and values
// that were replaced or deleted. If there are none, the error is an *Error with the code not-found.
func (c *Client) History(ctx context.Context, key, owner string) (Versions, error) {
	return get[Versions](ctx, c, keyPath(stateKeys, key), c.params("owner", owner, "history", "true"))
}

// Revert writes the value of an earlier version of a key as a new version. The options are those of Set, except that the old
// content type is used. If the node no longer has the version, the error is an *Error with the code not-found.
func (c *Client) Revert(ctx context.Context, key string, version uint64, o WriteOptions) (Written, error) {
	old, err := c.At(ctx, key, "", version)
	if err != nil {
		return Written{}, err
	}
	o.ContentType = old.ContentType
	return c.Set(ctx, key, old.Value, o)
}

// Prove returns a proof of the entry that Get would return, or of its tombstone. The client does not verify the proof;
// Proof.Verify does so offline. If there is neither an entry nor a tombstone, the error is an *Error with the code not-found.
func (c *Client) Prove(ctx context.Context, key, owner string) (Proof, error) {
	return get[Proof](ctx, c, keyPath(proofKeys, key), c.params("owner", owner))
}

// WriteOptions are the options of Set and Delete. The zero value writes unconditionally, without expiry, and does not wait.
type WriteOptions struct {
	ContentType string        // Set only; "": text/plain for printable UTF-8, else application/octet-stream
	TTL         time.Duration // Set only; at least 1 s, or 0 for no expiry
	Expires     time.Time     // Set only; if not zero, the time of expiry. Not together with TTL
	IfVersion   *uint64       // write only if the key is at this version (0: absent); else the code is version-conflict
	IfMatch     string        // likewise, only if the key holds the write with this Value.ETag; "": any. Not together with IfVersion
	Wait        string        // a number or "all": return once that many other live holders of the topic have the write; "": do not wait
	WaitTimeout time.Duration // 0: 10 s; if it expires or the node stops, the code is not-seen, but the write is kept
}

// Set writes a key in this node's own state. The new entry becomes the merged value of the key.
func (c *Client) Set(ctx context.Context, key string, value []byte, o WriteOptions) (Written, error) {
	return c.write(ctx, http.MethodPut, key, value, o)
}

// Delete replaces a key with a tombstone. If the key is absent, the error is an *Error with the code not-found.
func (c *Client) Delete(ctx context.Context, key string, o WriteOptions) (Written, error) {
	return c.write(ctx, http.MethodDelete, key, nil, o)
}

func (c *Client) write(ctx context.Context, method, key string, value []byte, o WriteOptions) (Written, error) {
	query := c.params("ttl", durationParam(o.TTL), "wait", o.Wait, "wait_timeout", durationParam(o.WaitTimeout))
	if !o.Expires.IsZero() {
		query.Set("expires", o.Expires.Format(time.RFC3339Nano))
	}
	req, err := c.request(ctx, method, keyPath(stateKeys, key), query, value)
	if err != nil {
		return Written{}, err
	}
	if o.ContentType != "" {
		req.Header.Set("Content-Type", o.ContentType)
	}
	if err := apiclient.SetCondition(req, o.IfVersion, o.IfMatch); err != nil {
		return Written{}, clientError(err)
	}
	return do[Written](c, req)
}

// ListOptions select entries. The zero value selects every key that is not deleted.
type ListOptions struct {
	Prefix     string
	Owner      string // only this owner's entries; "": the merged view, plus every owner's entry of per-owner keys
	Tombstones bool   // include deleted keys whose tombstones are still stored
	LiveOwners bool   // only keys whose writer is alive or suspect
	AtRisk     bool   // only shared keys whose writer is gone and that no node has adopted
}

const (
	listPath = "/v1/state"
	// listPage is how many entries List asks for at a time.
	listPage = 1000
	// listDecoders is how many pages List decodes while it waits for the next. Decoding a page takes about as long as the node takes to send it.
	listDecoders = 2
)

// WithoutValues returns a copy of c whose List and Snapshot ask the node to leave out Value and Text.
func (c *Client) WithoutValues() *Client {
	copied := *c
	copied.withoutValues = true
	return &copied
}

// List returns the selected entries, sorted by key and then by owner. It reads one page at a time, so concurrent writes may or
// may not be included.
func (c *Client) List(ctx context.Context, o ListOptions) ([]Value, error) {
	query := c.listQuery(o, listPage)
	var pages []*Page[Value]
	var decoding errgroup.Group
	decoding.SetLimit(listDecoders)
	for {
		body := takeBuffer()
		next, err := c.rawPage(ctx, query, body)
		if err != nil {
			return nil, cmp.Or(decoding.Wait(), err)
		}
		page := new(Page[Value])
		if next != nil {
			page.Items = make([]Value, 0, listPage)
		}
		pages = append(pages, page)
		decoding.Go(func() error {
			defer returnBuffer(body)
			return decodeResponse(listPath, body.Bytes(), page)
		})
		if next == nil {
			break
		}
		query.Set("cursor", *next)
	}
	if err := decoding.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(list(pages, func(p *Page[Value]) []Value { return p.Items })...), nil
}

// rawPage reads one page of a list into body as JSON, and returns the cursor of the next one.
func (c *Client) rawPage(ctx context.Context, query url.Values, body *bytes.Buffer) (next *string, err error) {
	req, err := c.request(ctx, http.MethodGet, listPath, query, nil)
	if err != nil {
		return nil, err
	}
	if c.withoutValues {
		req.Header.Set("Prefer", minimal)
	}
	if err := c.roundTripInto(body, req); err != nil {
		return nil, err
	}
	var page struct {
		NextCursor *string `json:"next_cursor"`
	}
	err = decodeResponse(listPath, body.Bytes(), &page)
	return page.NextCursor, err
}

// ListFirst is List for only the first limit entries, which may be 1 to 1000. It returns fewer if their values exceed 1 MiB.
// NextCursor is nil if there are no others.
func (c *Client) ListFirst(ctx context.Context, o ListOptions, limit int) (Page[Value], error) {
	return get[Page[Value]](ctx, c, listPath, c.listQuery(o, limit))
}

func (c *Client) listQuery(o ListOptions, limit int) url.Values {
	query := c.params("prefix", o.Prefix, "owner", o.Owner, "limit", strconv.Itoa(limit))
	if o.Tombstones {
		query.Set("tombstones", "true")
	}
	if o.LiveOwners {
		query.Set("live", "true")
	}
	if o.AtRisk {
		query.Set("at_risk", "true")
	}
	return query
}

// Digest returns the digest of the node's copy of the topic.
func (c *Client) Digest(ctx context.Context) (Digest, error) {
	return get[Digest](ctx, c, "/v1/digest", c.params())
}

// Ask queries every live holder for its digest of the topic, and compares each with the node's own.
func (c *Client) Ask(ctx context.Context) (Agreements, error) {
	return get[Agreements](ctx, c, "/v1/digest", c.params("all", "true"))
}

// SubmitJob submits a job to the network. Each call creates a new job.
func (c *Client) SubmitJob(ctx context.Context, spec JobSpec) (Job, error) {
	return callJSON[Job](ctx, c, http.MethodPost, "/v1/jobs", c.params(), spec)
}

// Jobs returns the jobs of the topic, oldest first.
func (c *Client) Jobs(ctx context.Context) ([]Job, error) {
	page, err := get[Page[Job]](ctx, c, "/v1/jobs", c.params())
	return page.Items, err
}

// Job returns one job.
func (c *Client) Job(ctx context.Context, job string) (Job, error) {
	return get[Job](ctx, c, "/v1/jobs/"+url.PathEscape(job), c.params())
}

// WatchJob yields the current state of a job and then its changes, at most twice per second, until the job has ended, ctx ends
// or the caller stops. An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchJob(ctx context.Context, job string) iter.Seq2[Job, error] {
	return func(yield func(Job, error) bool) {
		for j, err := range watchNamed[Job](ctx, c, "/v1/jobs/"+url.PathEscape(job)+"/events", c.params(), eventJob) {
			if !yield(j, err) || j.Ended() {
				return
			}
		}
	}
}

// CancelJob cancels a job that this node submitted. For another node's job, the error is an *Error with the code not-allowed.
func (c *Client) CancelJob(ctx context.Context, job string) (Job, error) {
	return c.postToJob(ctx, job, "cancel")
}

// Stop asks the node to leave its network and exit. It returns once the node has accepted the request, not when it has exited.
func (c *Client) Stop(ctx context.Context) error {
	_, err := call[json.RawMessage](ctx, c, http.MethodPost, "/v1/stop", nil)
	return err
}

// Metrics returns the node's metrics in the Prometheus text format.
func (c *Client) Metrics(ctx context.Context) ([]byte, error) {
	req, err := c.request(ctx, http.MethodGet, "/metrics", nil, nil)
	if err != nil {
		return nil, err
	}
	return c.roundTrip(req)
}
