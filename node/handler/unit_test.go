package handler

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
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
		"handler":         {make([]Config, maxHandlers+1)},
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

func TestFullQueueDropsTheOldest(t *testing.T) {
	q := queue{wake: make(chan struct{}, 1)}
	for i := range maxWaiting + 2 {
		require.Equal(t, i >= maxWaiting, q.push(trigger{name: "dead", id: fmt.Sprint(i)}))
	}
	require.Equal(t, maxWaiting, q.len())
	tr, _ := q.pop(t.Context())
	require.Equal(t, "2", tr.id)
}

func TestBacklogKeepsTheLatestChangeOfEachKey(t *testing.T) {
	j := &journal{records: map[subject]runRecord{{Key: "a"}: {Value: "0"}, {Key: "failed"}: {Value: "0", Failed: true}, {Key: "held"}: {Value: "0"}}}
	b := newBacklog(j)
	add := func(key, value string, outdated bool) {
		b.add(&change{Key: key, Value: value, Clock: 1}, outdated, outdated)
	}
	add("held", "", true)
	add("a", "1", false)
	running := b.next(t.Context())
	for _, c := range [][2]string{{"b", "1"}, {"a", "0"}, {"brief", "1"}, {"b", "2"}, {"brief", ""}, {"failed", "0"}} {
		add(c[0], c[1], false)
	}
	b.finish(running)
	b.release()
	var got []string
	for b.len() > 0 {
		c := b.next(t.Context())
		got = append(got, c.Key+"="+c.Value)
		b.finish(c)
	}
	require.Equal(t, []string{"a=0", "b=2", "failed=0", "held="}, got)
}

func TestJournalIsCompactedAndSurvivesATruncatedLine(t *testing.T) {
	h := &handler{o: Options{DataDir: t.TempDir()}, log: slog.New(slog.DiscardHandler)}
	j, found := h.loadJournal()
	require.False(t, found)
	j.rewrite()
	for i := range 2 * journalSlack {
		j.put(subject{Key: "a"}, runRecord{Value: fmt.Sprint(i)})
	}
	j.sync()
	require.Equal(t, 1, j.lines)
	j.put(subject{Key: "b"}, runRecord{Unfinished: 2})
	_, err := j.file.WriteString(`{"key":"a","val`)
	require.NoError(t, err)
	j.close()
	loaded, _ := h.loadJournal()
	require.Equal(t, j.records, loaded.records)
}

func TestOldTimestampsAreNotSkippedOnceTheMembersStateHasArrived(t *testing.T) {
	now := time.Now()
	slow, later := now.Add(-time.Hour), now.Add(time.Second)
	n := &newcomer{created: now, complete: map[peer.ID]time.Time{"known": now}}
	require.False(t, n.predates("known", slow, later))
	require.True(t, n.predates("other", slow, later))
	n.ended = later
	require.False(t, n.predates("other", slow, later))
}
