// This file holds the tags, their changes at run time, and the file that stores those.

package description

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

// tagsFile is the name of the file in the data directory that holds the run-time changes to the configured tags.
const tagsFile = "tags.json"

// maxTags limits all names and values together, in bytes.
const maxTags = 512

// TagChange is node.TagChange, whose fields the manual shows and which is therefore declared there.
type TagChange struct {
	Reset  bool
	Set    map[string]string
	Delete []string
}

// Tags is node.Tags, likewise.
type Tags struct{ Current, Configured map[string]string }

// Tags returns this node's tags.
func (d *Self) Tags() Tags { return d.tagsOf(d.state.Load()) }

func (d *Self) tagsOf(s *selfState) Tags {
	return Tags{Current: d.withReservedTags(s.tags, s.works), Configured: d.withReservedTags(s.configured, s.works)}
}

// SetTags changes, stores and publishes the tags.
func (d *Self) SetTags(ctx context.Context, c TagChange) (Tags, error) {
	if err := c.check(); err != nil {
		return Tags{}, err
	}
	var result Tags
	err := d.update(ctx, func(s *selfState) (undo func(), err error) {
		before := *s
		if c.Reset {
			s.tags = s.configured
		}
		s.tags = storedTags{Set: c.Set, Deleted: c.Delete}.applyTo(s.tags)
		if err := d.checkTags(s); err != nil {
			return nil, err
		}
		result = d.tagsOf(s)
		return d.restoreTags(&before), d.storeTags(s)
	})
	if err != nil {
		return Tags{}, err
	}
	return result, nil
}

// Reconfigure publishes other configured tags, and whether this node works on jobs.
func (d *Self) Reconfigure(ctx context.Context, tags map[string]string, works bool) error {
	return d.update(ctx, func(s *selfState) (undo func(), err error) {
		before := *s
		s.tags = tagDifference(s.configured, s.tags).applyTo(tags)
		s.configured, s.works = tags, works
		if err := d.checkTags(s); err != nil {
			return nil, feature.NewError("validation", err, err.Error(), "the tags set at run time count too: see 'p2pnode tags'")
		}
		return d.restoreTags(&before), d.storeTags(s)
	})
}

// restoreTags returns a function that stores the tags of an earlier state again.
func (d *Self) restoreTags(before *selfState) func() {
	return func() {
		if err := d.storeTags(before); err != nil {
			d.Log.Warn("cannot undo a rejected change of tags; it may take effect at the next start", "error", err)
		}
	}
}

// check rejects a change that is invalid whatever the current tags are.
func (c TagChange) check() error {
	var v faults
	v.tags(c.Set)
	for _, name := range c.Delete {
		v.tagName(name, strconv.Quote(name))
		_, set := c.Set[name]
		v.require(!set, strconv.Quote(name), "a tag cannot be both set and deleted")
	}
	return v.err()
}

// checkTags rejects a set of tags that cannot be published.
func (d *Self) checkTags(s *selfState) error {
	var v faults
	v.tags(s.tags)
	if len(v) > 0 {
		return v.err()
	}
	whole := d.description(&selfState{tags: s.tags, works: s.works})
	if err := whole.Validate(); err != nil {
		return feature.NewError("validation", err, "the tags are too large when encoded as JSON: "+err.Error(), "use fewer or shorter tags")
	}
	return nil
}

// Fault is an invalid tag, and the rule that it breaks.
type Fault struct{ Value, Want string }

type faults []Fault

// TagFaults returns what is wrong with a set of tags.
func TagFaults(tags map[string]string) []Fault {
	var v faults
	v.tags(tags)
	return v
}

func (v *faults) require(ok bool, value, want string) {
	if !ok {
		*v = append(*v, Fault{value, want})
	}
}

// err reports the first fault, or returns nil if there is none.
func (v faults) err() error {
	if len(v) == 0 {
		return nil
	}
	return feature.NewError("validation", nil, fmt.Sprintf("invalid tags (%.80s): %s", v[0].Value, v[0].Want), "")
}

func (v *faults) tags(tags map[string]string) {
	size := 0
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		value := tags[name]
		size += len(name) + len(value)
		shown := strconv.Quote(name + "=" + value)
		v.tagName(name, shown)
		v.require(Printable(value), shown, "a tag's value must be printable text without spaces")
	}
	v.require(size <= maxTags, fmt.Sprintf("%d bytes", size), fmt.Sprintf("must be at most %d bytes in total", maxTags))
}

// tagName checks the name of a tag. A fault shows the tag as shown.
func (v *faults) tagName(name, shown string) {
	v.require(wire.CheckName("tag", strings.ReplaceAll(name, "_", "-")) == nil, shown, "a tag's name must be 1 to 32 characters of a-z, 0-9, - and _")
	v.require(name != WorkTag, shown, "the tag work is set by work.enabled")
	v.require(name != RelayTag, shown, "the tag relay is set by network.relay_service")
	v.require(name != TrustTag, shown, "the tag trusts is set by network.authorities")
}

// Printable reports whether s is valid UTF-8 without spaces or control characters, so that it fits in a table cell.
func Printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return r == ' ' || charset.Unprintable(r) })
}

// withReservedTags returns a copy of tags with the reserved tags that the configuration implies.
func (d *Self) withReservedTags(tags map[string]string, works bool) map[string]string {
	all := storedTags{Set: d.Reserved}.applyTo(tags)
	if works {
		all[WorkTag] = "true"
	}
	return all
}

// storedTags is the content of tagsFile. Storing only the difference lets later edits of other configured tags take effect.
type storedTags struct {
	Set     map[string]string `json:"set,omitempty"`
	Deleted []string          `json:"deleted,omitempty"`
}

// applyTo returns a changed copy of tags.
func (s storedTags) applyTo(tags map[string]string) map[string]string {
	changed := map[string]string{}
	maps.Copy(changed, tags)
	maps.Copy(changed, s.Set)
	for _, name := range s.Deleted {
		delete(changed, name)
	}
	return changed
}

// tagDifference returns the change that turns from into to.
func tagDifference(from, to map[string]string) storedTags {
	diff := storedTags{Set: map[string]string{}}
	for name, value := range to {
		if old, ok := from[name]; !ok || old != value {
			diff.Set[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(from)) {
		if _, ok := to[name]; !ok {
			diff.Deleted = append(diff.Deleted, name)
		}
	}
	return diff
}

// storeTags makes the next start use the tags of s. Without a difference from the configuration there is no file.
func (d *Self) storeTags(s *selfState) error {
	diff := tagDifference(s.configured, s.tags)
	return storage.StoreChanges(d.Dir, tagsFile, diff, len(diff.Set)+len(diff.Deleted) > 0)
}

// loadTags returns the configured tags with the stored changes. Changes that are unreadable, or invalid together with the present
// configuration, are ignored: a node that refused to start could not be told to reset them.
func (d *Self) loadTags(configured map[string]string, works bool) map[string]string {
	var stored storedTags
	found, err := storage.LoadChanges(d.Dir, tagsFile, &stored)
	if !found {
		return configured
	}
	tags := stored.applyTo(configured)
	if err = cmp.Or(err, d.checkTags(&selfState{tags: tags, works: works})); err != nil {
		d.Log.Warn("cannot apply the tags that were changed at run time; using the configured tags", "file", filepath.Join(d.Dir, tagsFile), "error", err)
		return configured
	}
	if hidden := tagDifference(tags, configured).Set; len(hidden) > 0 {
		d.Log.Warn("changes made at run time override configured tags; 'p2pnode tags reset' discards them",
			"tags", strings.Join(slices.Sorted(maps.Keys(hidden)), ","))
	}
	return tags
}
