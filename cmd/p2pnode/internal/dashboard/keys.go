package dashboard

// This file lists keys by page and by folder, and reads the versions of one key.

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node/api"
)

// These values are guesses.
const (
	pageRows  = 100
	maxText   = 256 // characters of a value in a list
	readAhead = 8   // entries to request for each row that the previous request yielded
)

// keyPage is one page of the table of keys.
type keyPage struct {
	Items []entry `json:"items"`
	More  bool    `json:"more"`
}

// entry is a key with the start of its value, or a folder, which has only a Key.
type entry struct {
	Key     string     `json:"key"`
	Folder  bool       `json:"folder,omitempty"`
	Shared  bool       `json:"shared"` // false if each owner has its own value
	Owner   string     `json:"owner"`
	Version api.Uint64 `json:"version"`
	ETag    string     `json:"etag"`
	Text    *string    `json:"text"` // nil if the value is not text
	Size    int        `json:"size"`
	Written api.Time   `json:"written"`
	Expires api.Time   `json:"expires"`
	Deleted bool       `json:"deleted"`

	ReplacedBy *entry `json:"replaced_by,omitempty"` // in the list of one owner: another's write that counts instead
}

func entryOf(v api.Value) entry {
	if v.Text != nil && len(*v.Text) > maxText {
		if runes := []rune(*v.Text); len(runes) > maxText {
			v.Text = new(string(runes[:maxText]) + "…")
		}
	}
	return entry{
		Key: v.Key, Shared: gossipstate.Shared("", v.Key), Owner: v.Owner, Version: v.Version, ETag: v.ETag,
		Text: v.Text, Size: v.Size, Written: v.Written, Expires: v.Expires, Deleted: v.Deleted,
	}
}

// read returns a handler that responds with what get reads from the node and topic that the request names. A testnet that
// is stopped, a node that is down or a key that is gone is something to show, not a failed request.
func read[T any](s *Server, get func(context.Context, *api.Client, url.Values) (T, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		c, release, err := s.client(q.Get("node"), q.Get("topic"))
		if err != nil {
			writeJSON(w, http.StatusOK, map[string]failure{"error": failureOf(err)})
			return
		}
		defer release()
		ctx, cancel := context.WithTimeout(r.Context(), briefTimeout)
		defer cancel()
		if value, err := get(ctx, c, q); err != nil {
			writeJSON(w, http.StatusOK, map[string]failure{"error": failureOf(err)})
		} else {
			writeJSON(w, http.StatusOK, value)
		}
	}
}

func keyHistory(ctx context.Context, c *api.Client, q url.Values) (api.Versions, error) {
	return c.History(ctx, q.Get("key"), q.Get("owner"))
}

// listKeys returns the rows that follow the row named by after and after_owner. With folders, all keys that have the same text up to
// the next slash after the prefix are one row. A folder's keys are skipped, so the cost of a page does not depend on their number.
func listKeys(ctx context.Context, c *api.Client, q url.Values) (keyPage, error) {
	filter := api.ListOptions{Prefix: q.Get("prefix"), Owner: q.Get("owner"), Tombstones: q.Get("tombstones") == "true"}
	last := entry{Key: q.Get("after"), Owner: q.Get("after_owner")}
	last.Folder = last.Key != "" && last.Owner == ""
	rows := []entry{}
	for limit := pageRows + 1; len(rows) <= pageRows; {
		after := last.Key
		if last.Folder {
			after += "\xff" // no key holds this byte
		}
		batch, err := c.ListAfter(ctx, filter, after, last.Owner, limit)
		if err != nil {
			return keyPage{}, err
		}
		before := len(rows)
		for _, v := range batch.Items {
			switch name, _, nested := strings.Cut(strings.TrimPrefix(v.Key, filter.Prefix), "/"); {
			case last.Folder && strings.HasPrefix(v.Key, last.Key):
				continue
			case nested && q.Get("folders") == "true":
				last = entry{Key: filter.Prefix + name + "/", Folder: true}
			default:
				last = entryOf(v)
			}
			rows = append(rows, last)
		}
		if limit = min(readAhead*(len(rows)-before), pageRows+1); batch.NextCursor == nil || limit == 0 {
			break
		}
	}
	page := keyPage{Items: rows[:min(len(rows), pageRows)], More: len(rows) > pageRows}
	if filter.Owner == "" {
		return page, nil
	}
	return page, markReplaced(ctx, c, page.Items)
}

// markReplaced finds the rows of one owner that are not the current write of their key.
func markReplaced(ctx context.Context, c *api.Client, rows []entry) error {
	for i, row := range rows {
		if !row.Shared {
			continue
		}
		first, err := c.ListFirst(ctx, api.ListOptions{Prefix: row.Key, Tombstones: true}, 1) // unlike Get, it returns a deletion too
		if err != nil {
			return err
		}
		if now := first.Items; len(now) > 0 && now[0].Key == row.Key && now[0].Owner != row.Owner {
			rows[i].ReplacedBy = new(entryOf(now[0]))
		}
	}
	return nil
}
