package main

// This file holds "state history --prefix".

import (
	"context"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

const (
	historyTimeout = 2 * time.Minute // a full history has hundreds of pages
	lateArrival    = 5 * time.Second // from which the time of writing is shown too (guess)
)

func (a *app) showPrefixHistory(ctx context.Context, node *api.Client, prefix string) error {
	who, t := &names{node: node}, a.table("TIME", "KEY", "VER", "WRITER", "VALUE", "WAS", "")
	changes := 0
	err := each(node.PrefixHistory(ctx, prefix), func(e api.HistoryEntry) error {
		switch c := e.Change; {
		case a.json:
			return a.writeJSON(struct {
				Schema string `json:"schema"`
				api.HistoryEntry
			}{"p2pnode.history-entry/v1", e})
		case a.quiet && c != nil:
			a.printf("%s\n", plain(c.Key))
		case a.quiet:
		case c != nil:
			changes++
			t.row(changeRow(ctx, c, who)...)
		default:
			t.remark("-- " + describeGap(*e.Gap))
		}
		return nil
	})
	if err != nil || a.json || a.quiet {
		return err
	}
	if err := t.write(); err != nil || changes > 0 {
		return err
	}
	a.note("no change of a key that begins with %s is recorded", shellWord(prefix))
	return nil
}

func changeRow(ctx context.Context, c *api.PastChange, who *names) []any {
	writer, was, note := who.recorded(ctx, c.Value, c.Writer), none, ""
	if c.Old != nil {
		was = valueCell(*c.Old, "")
	}
	switch {
	case c.Cause != "" && c.Deleted:
		writer = none
	case c.Cause != "":
		note = "shown again (" + plain(c.Cause) + ")"
	case !c.Written.IsZero() && c.Time.Sub(c.Written.Time) >= lateArrival:
		note = "written " + historyTime(c.Written.Time)
	}
	version := none
	if c.Version != 0 {
		version = c.Version.String()
	}
	return []any{historyTime(c.Time.Time), plain(c.Key), version, writer, valueCell(c.Value, c.Cause), was, note}
}
