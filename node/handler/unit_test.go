package handler

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCheckNamesTheInvalidKey(t *testing.T) {
	valid := func(change func(*Config)) []Config {
		c := Config{On: "broadcast:deploy", Command: []string{"true"}}
		change(&c)
		return []Config{c}
	}
	on := func(s string) []Config { return valid(func(c *Config) { c.On = s }) }
	for _, s := range []string{"broadcast:*", "query:a.b", "member:dead", "member:*", "state:", "state:~/a:b"} {
		require.Empty(t, Check(on(s), []string{"main"}, true), s)
	}
	for field, cases := range map[string][][]Config{
		"handler":         {make([]Config, MaxHandlers+1)},
		"handler[1].on":   {on(""), on("state"), on("event:a"), on("broadcast:"), on("query:*"), on("query:ping"), on("state:a/*"), on("state:~/.p2pnode/ev")},
		"handler[2].on":   {append(on("query:a"), on("query:a")...)},
		"handler[1].name": {valid(func(c *Config) { c.Name = "a\x1b" })},
		"handler[2].name": {append(on("state:a"), on("state:a")...)},
		"handler[1].from": {on("member:dead"), valid(func(c *Config) { c.From = []string{"n1"} })},

		"handler[1].command": {valid(func(c *Config) { c.Command = nil }), valid(func(c *Config) { c.Command = []string{"a", "\x00"} })},
		"handler[1].timeout": {valid(func(c *Config) { c.Timeout = time.Millisecond })},
		"handler[1].topic":   {valid(func(c *Config) { c.Topic = "other" }), valid(func(c *Config) { c.On, c.Topic = "query:a", "main" })},
	} {
		for _, all := range cases {
			faults := Check(all, []string{"main"}, false)
			require.Len(t, faults, 1, "%s: %+v", field, all)
			require.Equal(t, field, faults[0].Field)
		}
	}
	require.Len(t, Check(on("member:gone"), nil, true), 1)
}

func TestQueueKeepsTheLatestChangeOfEachKey(t *testing.T) {
	q := queue{wake: make(chan struct{}, 1)}
	for _, tr := range []trigger{
		{name: "a", from: "x", id: "1"}, {name: "~/b", from: "x", id: "2"}, {name: "~/b", from: "y", id: "3"},
		{name: "a", from: "y", id: "4"}, {name: "~/b", from: "x", id: "5"},
	} {
		tr.change = "put"
		require.False(t, q.push(tr))
	}
	var ids []string
	for q.len() > 0 {
		tr, _ := q.pop(t.Context())
		ids = append(ids, tr.id)
	}
	require.Equal(t, []string{"3", "4", "5"}, ids)
}

func TestFullQueueDropsTheOldest(t *testing.T) {
	q := queue{wake: make(chan struct{}, 1)}
	for i := range maxWaiting + 2 {
		require.Equal(t, i >= maxWaiting, q.push(trigger{name: "dead", id: fmt.Sprint(i)}))
	}
	require.Equal(t, maxWaiting, q.len())
	tr, _ := q.pop(t.Context())
	require.Equal(t, "2", tr.id)
}
