package sim

// This file holds the log that the checker prints with a violation.

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/lifetime"
)

type logLine struct{ key, text string }

// note adds a line to the log. A failure prints the lines about its key, and those without a key.
func (c *checker) note(key, format string, args ...any) {
	if c.s.violation != nil {
		return
	}
	c.log = append(c.log, logLine{key, fmt.Sprintf("%9.3f  ", c.s.Now().Seconds()) + fmt.Sprintf(format, args...)})
}

// logOf returns the last lines about key.
func (c *checker) logOf(key string) (lines []string) {
	for _, l := range c.log {
		if l.key == "" || l.key == key {
			lines = append(lines, l.text)
		}
	}
	return lines[max(0, len(lines)-*historyLines):]
}

func (c *checker) fail(kind violationKind, key, format string, args ...any) {
	if c.s.violation != nil {
		return
	}
	c.failedKind, c.failedKey = kind, key
	lines := c.logOf(key)
	for _, n := range c.s.nodes {
		if n.proc != nil && holdsMain(n) {
			lines = append(lines, fmt.Sprintf("n%d holds%s", n.index, c.describe(mainStateOf(n.proc), key)))
		}
	}
	c.s.fail("%s: %s\n%s", cmp.Or(key, "progress"), fmt.Sprintf(format, args...), strings.Join(lines, "\n"))
}

func (c *checker) describe(state *gossipstate.State, key string) (text string) {
	for _, n := range c.s.nodes {
		if r := state.GetOwned(n.id, key); r.Entry != nil {
			text += " " + c.describeRecord(r)
		}
	}
	return text + "; shows " + c.describeRecord(state.Get(key))
}

func (c *checker) describeRecord(r gossipstate.Record) string {
	if r.Entry == nil {
		return "nothing"
	}
	value := cmp.Or(string(r.Entry.Value), "tombstone")
	if r.Withdrawn() {
		value = "withdrawal"
	}
	return fmt.Sprintf("n%d:%s@%d/n%d", c.s.byID[r.Owner].index, value, r.Entry.Clock, c.s.byID[r.Author()].index)
}

func (c *checker) commits(p *process, commit *lifetime.Commit) {
	for _, m := range commit.Mutations {
		if c.writes[m.Key] != nil {
			c.note(m.Key, "  n%d commits %q at clock %d, to %s", p.node.index, m.Value, m.Clock, commit.Purpose)
		}
	}
}
