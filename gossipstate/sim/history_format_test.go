package sim

// This file holds the text format of a history. docs/internals/testing.md describes it.

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// keyHistory is all that is needed to repeat a run.
type keyHistory struct {
	comments   []string
	fails      violationKind // of a known failure; otherwise ""
	exceptions []exception   // the rare ones that it needs
	historySetup
	operations []operation
}

type historySetup struct {
	seed         uint64 // of the simulator: identities, delays and jitter
	nodes        int
	authority    bool  // whether n0 is an authority
	withoutTopic []int // the nodes that do not hold Main
	quota        int   // entries of each owner; 0 is the default quota
	memory       int   // the budget of each node in KiB; 0 is the default
	followers    int   // how many of the last nodes only read
	feed         bool  // Main is published, and the followers read it without a grant
	strict       bool  // the faults are ordinary ones; see history_strict_test.go
}

// operation is one line of a history. The form of a word tells which field it belongs to.
type operation struct {
	name     string
	nodes    []int         // n1 n2
	changes  []keyChange   // +a -b
	count    int           // 12
	duration time.Duration // 1m30s
}

type keyChange struct {
	key    string
	delete bool
}

func (c keyChange) String() string {
	if c.delete {
		return "-" + c.key
	}
	return "+" + c.key
}

func (o operation) String() string {
	text := o.name + formatNodes(o.nodes)
	for _, c := range o.changes {
		text += " " + c.String()
	}
	if o.count != 0 {
		text += " " + strconv.Itoa(o.count)
	}
	if o.duration != 0 {
		text += " " + o.duration.String()
	}
	return text
}

func formatNodes(nodes []int) (text string) {
	for _, n := range nodes {
		text += fmt.Sprintf(" n%d", n)
	}
	return text
}

func (h keyHistory) String() string {
	var b strings.Builder
	for _, comment := range h.comments {
		fmt.Fprintln(&b, strings.TrimSpace("# "+comment))
	}
	if h.fails != "" {
		fmt.Fprintln(&b, "fails:", h.fails)
	}
	for _, reason := range h.exceptions {
		fmt.Fprintln(&b, "exception:", reason)
	}
	fmt.Fprintln(&b, "seed:", h.seed)
	fmt.Fprintln(&b, "nodes:", h.nodes)
	if h.authority {
		fmt.Fprintln(&b, "authority: true")
	}
	if h.feed {
		fmt.Fprintln(&b, "feed: true")
	}
	if h.strict {
		fmt.Fprintln(&b, "strict: true")
	}
	if len(h.withoutTopic) > 0 {
		fmt.Fprintln(&b, "without-topic:"+formatNodes(h.withoutTopic))
	}
	if h.quota != 0 {
		fmt.Fprintln(&b, "quota:", h.quota)
	}
	if h.memory != 0 {
		fmt.Fprintln(&b, "memory:", h.memory)
	}
	if h.followers != 0 {
		fmt.Fprintln(&b, "followers:", h.followers)
	}
	fmt.Fprintln(&b)
	for _, o := range h.operations {
		fmt.Fprintln(&b, o)
	}
	return b.String()
}

func parseHistory(text string) (keyHistory, error) {
	var h keyHistory
	for i, line := range strings.Split(text, "\n") {
		if err := h.parseLine(strings.TrimSpace(line)); err != nil {
			return h, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	return h, h.validate()
}

func (h *keyHistory) parseLine(line string) error {
	if line == "" {
		return nil
	}
	if comment, ok := strings.CutPrefix(line, "#"); ok {
		h.comments = append(h.comments, strings.TrimSpace(comment))
		return nil
	}
	if name, value, ok := strings.Cut(line, ":"); ok {
		return h.parseSetting(name, strings.TrimSpace(value))
	}
	o, err := parseOperation(strings.Fields(line))
	h.operations = append(h.operations, o)
	return err
}

func (h *keyHistory) parseSetting(name, value string) (err error) {
	switch name {
	case "fails":
		h.fails = violationKind(value)
	case "exception":
		h.exceptions = append(h.exceptions, exception(value))
	case "seed":
		h.seed, err = strconv.ParseUint(value, 10, 64)
	case "nodes":
		h.nodes, err = strconv.Atoi(value)
	case "authority":
		h.authority, err = strconv.ParseBool(value)
	case "strict":
		h.strict, err = strconv.ParseBool(value)
	case "feed":
		h.feed, err = strconv.ParseBool(value)
	case "quota":
		h.quota, err = strconv.Atoi(value)
	case "memory":
		h.memory, err = strconv.Atoi(value)
	case "followers":
		h.followers, err = strconv.Atoi(value)
	case "without-topic":
		for word := range strings.FieldsSeq(value) {
			n, ok := parseNode(word)
			if !ok {
				return fmt.Errorf("%q is not a node", word)
			}
			h.withoutTopic = append(h.withoutTopic, n)
		}
	default:
		return fmt.Errorf("unknown setting %q", name)
	}
	return err
}

func (s historySetup) validate() error {
	switch {
	case s.nodes-s.followers-len(s.withoutTopic) < 2:
		return errors.New("at least two nodes must hold the topic")
	case slices.ContainsFunc(s.withoutTopic, func(n int) bool { return n >= s.nodes }):
		return errors.New("without-topic names a node that does not exist")
	case s.memory < 0 || s.followers < 0:
		return errors.New("memory and followers must not be negative")
	case s.feed && !s.authority:
		return errors.New("a feed needs an authority")
	case s.quota < 0:
		return errors.New("the quota is negative")
	}
	return nil
}

func parseNode(word string) (index int, ok bool) {
	digits, ok := strings.CutPrefix(word, "n")
	n, err := strconv.ParseUint(digits, 10, 16)
	return int(n), ok && err == nil
}

func parseOperation(words []string) (operation, error) {
	o := operation{name: words[0]}
	kind := kindOfOperation(o.name)
	if kind == nil {
		return o, fmt.Errorf("unknown operation %q", o.name)
	}
	var forms []string
	for _, word := range words[1:] {
		forms = append(forms, o.parseArgument(word))
	}
	if !matchesUsage(forms, kind.usage) {
		return o, fmt.Errorf("usage: %s %s", o.name, kind.usage)
	}
	return o, nil
}

// parseArgument stores word in o, and returns its form, or "" if it is malformed.
func (o *operation) parseArgument(word string) (form string) {
	if n, ok := parseNode(word); ok {
		o.nodes = append(o.nodes, n)
		return "NODE"
	}
	if sign, key := word[:1], word[1:]; key != "" && strings.Contains("+-", sign) {
		o.changes = append(o.changes, keyChange{key: key, delete: sign == "-"})
		return "CHANGE"
	}
	if count, err := strconv.Atoi(word); err == nil && count > 0 {
		o.count = count
		return "COUNT"
	}
	if d, err := time.ParseDuration(word); err == nil && d > 0 {
		o.duration = d
		return "DURATION"
	}
	return ""
}

// matchesUsage reports whether arguments of the given forms fit a usage such as "NODE CHANGE... [DURATION]".
func matchesUsage(forms []string, usage string) bool {
	for word := range strings.FieldsSeq(usage) {
		found := false
		for len(forms) > 0 && forms[0] == strings.Trim(word, "[].") {
			forms, found = forms[1:], true
			if !strings.HasSuffix(word, "...") {
				break
			}
		}
		if optional := strings.HasPrefix(word, "["); !found && !optional {
			return false
		}
	}
	return len(forms) == 0
}
