// This file holds the configuration of a handler and its validation.

package handler

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/program"
	"github.com/p2pnode/p2pnode/node/query"
)

// Limits of the configuration. All are guesses.
const (
	// maxHandlers is the number of handlers that a node can have.
	maxHandlers = 32
	// defaultTimeout is how long a program may run unless Config.Timeout is set.
	defaultTimeout = 30 * time.Second

	minTimeout = 100 * time.Millisecond
	maxTimeout = 24 * time.Hour
	maxName    = 64 // bytes
	maxFrom    = 256
)

// The kinds of triggers: the part of Config.On before the colon.
const (
	onBroadcast = "broadcast"
	onQuery     = "query"
	onMember    = "member"
	onState     = "state"
)

// wildcard matches every event name, member status or peer.
const wildcard = "*"

var statuses = []string{"alive", "suspect", "dead", "left", "forgotten"}

// Config is one handler: a table [[handler]] of config.toml.
type Config struct {
	// Name identifies the handler in logs, metrics and its stored cursor. At most 64 bytes of printable text; the default is On. Names
	// must be unique, so handlers with the same On need one.
	Name string `toml:"name"`

	// On selects the triggers: broadcast:NAME, broadcast:*, query:NAME, member:STATUS, member:* or state:PREFIX. STATUS is alive,
	// suspect, dead, left or forgotten.
	On string `toml:"on"`

	// Command is the program and its arguments, which are passed without a shell. A program without a slash is looked up in PATH, and a
	// relative path starts at the data directory.
	Command []string `toml:"command"`

	// From lists up to 256 peer ids that may trigger the handler besides this node, or "*" for anybody. If it is empty, all members
	// may in a private network or in profile local, and only this node in any other.
	From []string `toml:"from"`

	// Timeout is how long one run may take: 100ms to 24h, or 0 for 30s.
	Timeout time.Duration `toml:"timeout"`

	// Topic is the state topic of a broadcast or state handler; the default is the node's first topic.
	Topic string `toml:"topic"`
}

func (c *Config) name() string { return cmp.Or(c.Name, c.On) }

// trigger splits On.
func (c *Config) trigger() (kind, filter string) {
	kind, filter, _ = strings.Cut(c.On, ":")
	return kind, filter
}

// Fault describes one invalid setting.
type Fault struct {
	Field string // such as handler[1].on; handlers count from 1
	Value string // as given
	Want  string // what is wrong with it
}

// Check returns every invalid setting of a node's handlers. topics are the node's state topics, and trusted is Options.Trusted.
func Check(all []Config, topics []string, trusted bool) (faults []Fault) {
	if len(all) > maxHandlers {
		return []Fault{{"handler", fmt.Sprintf("%d tables", len(all)), fmt.Sprintf("a node can have at most %d handlers", maxHandlers)}}
	}
	for i, c := range all {
		require := func(ok bool, key, value, want string) {
			if !ok {
				faults = append(faults, Fault{fmt.Sprintf("handler[%d].%s", i+1, key), value, want})
			}
		}
		earlier := func(same func(Config) bool) bool { return slices.ContainsFunc(all[:i], same) }
		kind, _ := c.trigger()
		printable := utf8.ValidString(c.Name) && !strings.ContainsFunc(c.Name, charset.Unprintable)
		require(len(c.Name) <= maxName && printable, "name", strconv.Quote(c.Name), fmt.Sprintf("must be at most %d bytes of printable text", maxName))
		if kind == onQuery && earlier(func(o Config) bool { return o.On == c.On }) {
			require(false, "on", strconv.Quote(c.On), "an earlier handler answers this query already")
		} else {
			require(c.On == "" || !earlier(func(o Config) bool { return o.name() == c.name() }), "name", strconv.Quote(c.name()),
				"an earlier handler has this name, which defaults to the value of on: set another name")
		}
		why := triggerFault(c.On)
		require(why == "", "on", strconv.Quote(c.On), why)
		require(program.Valid(c.Command), "command", fmt.Sprintf("%q", c.Command),
			`must list a program and its arguments, such as ["systemctl", "reload", "nginx"]`)
		require(len(c.From) <= maxFrom, "from", fmt.Sprintf("%d values", len(c.From)), fmt.Sprintf("must have at most %d values", maxFrom))
		for _, s := range c.From {
			require(s == wildcard || isNode(s), "from", strconv.Quote(s), `must be "*" or a node's peer id: 12D3KooW followed by 44 characters`)
		}
		require(kind != onMember || trusted || len(c.From) > 0, "from", "[]",
			`without authorities, a member handler must list the members that it is for, or "*" for anybody who joins`)
		require(c.Timeout == 0 || minTimeout <= c.Timeout && c.Timeout <= maxTimeout, "timeout", c.Timeout.String(), "must be from 100ms to 24h")
		if kind == onQuery || kind == onMember {
			require(c.Topic == "", "topic", strconv.Quote(c.Topic), "applies only to broadcast and state handlers: remove it")
		} else {
			require(c.Topic == "" || slices.Contains(topics, c.Topic), "topic", strconv.Quote(c.Topic), "must be one of network.topics")
		}
	}
	return faults
}

// triggerFault returns the reason why on is not a valid Config.On, or "" if it is valid.
func triggerFault(on string) string {
	kind, filter, ok := strings.Cut(on, ":")
	switch {
	case !ok || !slices.Contains([]string{onBroadcast, onQuery, onMember, onState}, kind):
		return "must be broadcast:NAME, query:NAME, member:STATUS or state:PREFIX"
	case kind == onQuery && query.Reserved(filter):
		return "that query is built in: choose another name"
	case kind == onQuery, kind == onBroadcast && filter != wildcard:
		if err := gossipstate.CheckName(kind, filter); err != nil {
			return err.Error()
		}
	case kind == onMember && filter != wildcard && !slices.Contains(statuses, filter):
		return "the status must be " + strings.Join(statuses, ", ") + " or *"
	case kind == onState && strings.HasSuffix(filter, wildcard):
		return `a prefix has no wildcard: write "state:app/" for the keys under app/, or "state:" for all keys`
	case kind == onState && (len(filter) > wire.MaxKey || !utf8.ValidString(filter) || strings.HasPrefix(filter, gossipstate.LayerPrefix)):
		return fmt.Sprintf("the prefix must be at most %d bytes of UTF-8, and outside %s", wire.MaxKey, gossipstate.LayerPrefix)
	}
	return ""
}

func isNode(s string) bool {
	id, err := peer.Decode(s)
	if err == nil {
		_, err = replica.OwnerOf(id)
	}
	return err == nil
}
