// This file holds a change of the network's secret, and the rule by which a node follows one. It is pure.
//
// A change is neither signed nor gossiped. A node that has it tells each listed member that connects: see change_stream.go. For
// example:
//
//  1. A, B and X share secret s, and B is switched off. A makes the change from s to t, and lists A and B.
//  2. B starts with s, and connects to A. A tells it the change. B finds s among the former secrets, and follows.
//  3. X connects with s. It is not listed, so it is told nothing, and s admits it nowhere.
//
// Invariant: a node never returns to a former secret. Two changes of one secret are rivals. Neither wins by itself, because a member
// that was left out could then make its own.

package gate

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/internal/ownerid"
)

// All are guesses.
const (
	MaxStaying = 2048 // members in a Change
	maxFormer  = 256  // secrets in a Change; the oldest go
	maxRivals  = 8
)

// ErrSecretUsed means that a network has had a secret before.
var ErrSecretUsed = errors.New("the network has had this secret before")

// Change replaces the secrets of a network. It is immutable.
type Change struct {
	Secret    Secret   // if there is an Authority, it admits no peer, and only names the change
	Former    []Secret // the latest last
	Authority peer.ID  // of the private network that results; "" if the network stays unlisted
	// Stay has the members. Each has a time by its own clock before which the change was not complete.
	Stay map[peer.ID]time.Time
}

// Stays reports whether p is listed. c may be nil.
func (c *Change) Stays(p peer.ID) bool {
	if c == nil {
		return false
	}
	_, listed := c.Stay[p]
	return listed
}

// retires reports whether one of secrets is a former one. c may be nil.
func (c *Change) retires(secrets ...Secret) bool {
	return c != nil && slices.ContainsFunc(secrets, func(s Secret) bool { return slices.Contains(c.Former, s) })
}

// isPrivate reports whether the change has an authority. c may be nil.
func (c *Change) isPrivate() bool { return c != nil && c.Authority != "" }

// ID names the change. It does not cover the times, so two members that make the same change at once are no rivals.
func (c *Change) ID() (id [sha256.Size]byte) {
	hash := sha256.New()
	fmt.Fprint(hash, "p2pnode/change/1\x00", c.Secret.Encode(), " ", c.Authority.String())
	for _, p := range slices.Sorted(maps.Keys(c.Stay)) {
		fmt.Fprint(hash, " ", p.String())
	}
	return [sha256.Size]byte(hash.Sum(nil))
}

// response is what a node does with a change that a peer has told it.
type response int

const (
	ignore    response = iota
	follow             // it leaves its secret, and drops what the other peers have written
	record             // it has joined with the new secret, and only passes the change on
	noteRival          // it reports the change, until its user has made one that retires both
)

// listener is what decides the response of a node.
type listener struct {
	self, teller peer.ID
	secrets      []Secret // that it accepts
	held         *Change  // may be nil
	private      bool
	// unknown is its configured secret, if its network has never had that. knowsTeller matters only then.
	unknown     []Secret
	knowsTeller bool
}

func (l *listener) respondTo(c *Change) response {
	switch {
	case l.held != nil && l.held.ID() == c.ID(), l.held.retires(c.Secret):
		return ignore
	case !l.private && c.retires(l.secrets...):
		if c.Stays(l.self) && l.believes(c) {
			return follow
		}
		return ignore
	case l.held.Stays(l.teller) && l.held.retires(c.Former...):
		return noteRival
	case l.held == nil && !l.private && !c.isPrivate() && slices.Contains(l.secrets, c.Secret):
		return record
	}
	return ignore
}

// believes reports whether the node may follow c. The user of a node with an unknown secret thinks that the old one has ended, so
// a peer that has only the old one must not capture the node.
func (l *listener) believes(c *Change) bool {
	return len(l.unknown) == 0 || l.knowsTeller || c.retires(l.unknown...) || slices.Contains(l.unknown, c.Secret)
}

// The text of a change has one line for each of these. It is the same on the wire and in a file.
const (
	linePrefixChanged   = "changed:"
	linePrefixFormer    = "former:"
	linePrefixAuthority = "authority:"
	linePrefixStays     = "stays:" // followed by a peer ID, a colon, and unix ms
)

// maxChangeText bounds that text, in bytes.
const maxChangeText = 256 << 10

func (c *Change) appendText(text []byte) []byte {
	text = fmt.Appendln(text, linePrefixChanged+c.Secret.Encode())
	for _, s := range c.Former {
		text = fmt.Appendln(text, linePrefixFormer+s.Encode())
	}
	if c.isPrivate() {
		text = fmt.Appendln(text, linePrefixAuthority+c.Authority.String())
	}
	for _, p := range slices.Sorted(maps.Keys(c.Stay)) {
		text = fmt.Appendf(text, "%s%s:%d\n", linePrefixStays, p, max(0, c.Stay[p].UnixMilli()))
	}
	return text
}

// parseChange reads the lines of a change in text, and returns the other lines. The change is nil if there is none, or after an error.
func parseChange(text []byte) (c *Change, others []string, err error) {
	c = &Change{Stay: map[peer.ID]time.Time{}}
	lines := 0
	for line := range strings.FieldsSeq(string(text)) {
		known, bad := c.parseLine(line)
		if err = cmp.Or(err, bad); known {
			lines++
		} else {
			others = append(others, line)
		}
	}
	switch {
	case lines == 0:
		return nil, others, nil
	case err != nil, c.Secret == Secret{}, len(c.Former) == 0, len(c.Stay) == 0:
		return nil, others, errors.New("a change of the secret is damaged")
	case len(c.Former) > maxFormer, len(c.Stay) > MaxStaying:
		return nil, others, errors.New("a change of the secret is too large")
	}
	return c, others, nil
}

func (c *Change) parseLine(line string) (known bool, err error) {
	switch kind, value, _ := strings.Cut(line, ":"); kind + ":" {
	case linePrefixChanged:
		c.Secret, err = decodeSecret(value)
	case linePrefixFormer:
		var s Secret
		s, err = decodeSecret(value)
		c.Former = append(c.Former, s)
	case linePrefixAuthority:
		if c.Authority, err = peer.Decode(value); err == nil {
			_, err = ownerid.Of(c.Authority)
		}
	case linePrefixStays:
		id, digits, _ := strings.Cut(value, ":")
		p, errID := peer.Decode(id)
		at, errTime := strconv.ParseInt(digits, 10, 64)
		c.Stay[p], err = time.UnixMilli(at), errors.Join(errID, errTime)
	default:
		return false, nil
	}
	return true, err
}
