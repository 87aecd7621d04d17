// This file holds the client's methods for rings. They use the client's topic.

package api

import (
	"context"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// ringPath returns the path of a ring below prefix. Dots are escaped so that the server, not path cleaning, rejects the name "..".
func ringPath(prefix, name string) string {
	return prefix + "/rings/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
}

// Rings returns the rings that have members, sorted by name.
func (c *Client) Rings(ctx context.Context) ([]RingSummary, error) {
	page, err := get[Page[RingSummary]](ctx, c, "/v1/rings", c.params())
	return page.Items, err
}

// Ring returns a ring's members, and their shares with 1 to 16 replicas. With all, it also asks every live node for its fingerprint. If
// the ring has no members, the error is an *Error with the code not-found.
func (c *Client) Ring(ctx context.Context, name string, replicas int, all bool) (RingStatus, error) {
	return get[RingStatus](ctx, c, ringPath("/v1", name), c.params("replicas", strconv.Itoa(replicas), "all", strconv.FormatBool(all)))
}

// LookupRing returns the members that are responsible for a non-empty key. If the ring has no members, the code of the error is not-found.
func (c *Client) LookupRing(ctx context.Context, name, key string, replicas int) (RingPlacement, error) {
	return get[RingPlacement](ctx, c, keyPath(ringPath("/v1", name)+"/keys/", key), c.params("replicas", strconv.Itoa(replicas)))
}

// JoinRing makes the node a member of a ring, or replaces its options if it is one.
func (c *Client) JoinRing(ctx context.Context, name string, o RingOptions) (RingSummary, error) {
	return c.sendRing(ctx, http.MethodPut, ringPath("/v1", name)+"/self", o)
}

// RingReady reports that the node has copied all partitions up to the change with the given fingerprint. If it may need more by now, the
// error is an *Error with the code ring-changed.
func (c *Client) RingReady(ctx context.Context, name, fingerprint string) (RingSummary, error) {
	return c.sendRing(ctx, http.MethodPost, ringPath("/v1", name)+"/ready", RingReady{fingerprint})
}

func (c *Client) sendRing(ctx context.Context, method, path string, v any) (RingSummary, error) {
	return callJSON[RingSummary](ctx, c, method, path, c.params(), v)
}

// LeaveRingOptions are the options of LeaveRing. With the zero value, it returns once a handoff has begun.
type LeaveRingOptions struct {
	Wait  bool // return when the handoff has finished; if ctx ends first, the node continues to leave
	Force bool // leave at once, without handoff
}

// LeaveRing makes the node leave a ring. Self is nil in the result if it has left. If it is no member, the code of the error is not-found.
func (c *Client) LeaveRing(ctx context.Context, name string, o LeaveRingOptions) (RingSummary, error) {
	query := c.params("wait", strconv.FormatBool(o.Wait), "force", strconv.FormatBool(o.Force))
	return call[RingSummary](ctx, c, http.MethodDelete, ringPath("/v1", name)+"/self", query)
}

// WatchRing yields the partitions that the node gains and loses, until ctx ends or the caller stops. The first change has all partitions
// that the node needs. An error ends the sequence. The end of ctx yields no error.
func (c *Client) WatchRing(ctx context.Context, name string, replicas int) iter.Seq2[RingChange, error] {
	return watchStream(ctx, c, func() streamReader[RingChange] {
		return &ringReader{path: ringPath("/v1/watch", name), query: c.params("replicas", strconv.Itoa(replicas))}
	})
}
