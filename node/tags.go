// This file holds the tags that are changed at run time, and their file in the data directory.

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// tagsFile is the name of the file in the data directory that holds the run-time changes to the configured tags.
const tagsFile = "tags.json"

// TagChange is a change to a node's tags. Its parts take effect together. Tags that it does not name keep their values.
type TagChange struct {
	Reset  bool              // discard all earlier changes before applying Set and Delete
	Set    map[string]string // tags to add or overwrite
	Delete []string          // tags to remove; a tag that is absent is ignored
}

// Tags describes a node's tags. The caller owns the maps, which are never nil.
type Tags struct {
	Current    map[string]string // what the node publishes, including the reserved tags
	Configured map[string]string // what it would publish after a reset
}

// Tags returns this node's tags.
func (n *Node) Tags() Tags { return n.tagsOf(n.self.Load()) }

func (n *Node) tagsOf(s *selfState) Tags {
	return Tags{Current: n.withReservedTags(s.tags, s.works), Configured: n.withReservedTags(s.configured, s.works)}
}

// SetTags changes this node's tags, publishes them and returns the result. It waits until the node is ready. The difference from
// NodeConfig.Tags is stored in the data directory and applied again at every start, until a change with Reset discards it.
//
// The limits of NodeConfig.Tags apply. A change that breaks them or names a reserved tag has no effect and returns an *Error with
// CodeValidation. The other errors are those of StorageError and of replica.Replica.Describe.
func (n *Node) SetTags(ctx context.Context, c TagChange) (Tags, error) {
	if err := c.check(); err != nil {
		return Tags{}, err
	}
	var result Tags
	err := n.updateSelf(ctx, func(s *selfState) (undo func(), err error) {
		before := *s
		if c.Reset {
			s.tags = s.configured
		}
		s.tags = storedTags{Set: c.Set, Deleted: c.Delete}.applyTo(s.tags)
		if err := n.checkTags(s); err != nil {
			return nil, err
		}
		result = n.tagsOf(s)
		return n.restoreTags(&before), n.storeTags(s)
	})
	if err != nil {
		return Tags{}, err
	}
	return result, nil
}

// restoreTags returns a function that stores the tags of an earlier state again.
func (n *Node) restoreTags(before *selfState) func() {
	return func() {
		if err := n.storeTags(before); err != nil {
			n.log.Warn("cannot undo a rejected change of tags; it may take effect at the next start", "error", err)
		}
	}
}

// check rejects a change that is invalid whatever the current tags are.
func (c TagChange) check() error {
	var v validator
	v.tags(c.Set)
	for _, name := range c.Delete {
		v.tagName(name, strconv.Quote(name))
		_, set := c.Set[name]
		v.require(!set, "node.tags", strconv.Quote(name), "a tag cannot be both set and deleted")
	}
	return tagError(v.faults)
}

// checkTags rejects a set of tags that cannot be published.
func (n *Node) checkTags(s *selfState) error {
	var v validator
	v.tags(s.tags)
	if len(v.faults) > 0 {
		return tagError(v.faults)
	}
	d := n.description(&selfState{tags: s.tags, works: s.works})
	if err := d.Validate(); err != nil {
		return NewError(CodeValidation, err, "the tags are too large when encoded as JSON: "+err.Error(), "use fewer or shorter tags")
	}
	return nil
}

// tagError reports the first of the faults, or returns nil if there is none.
func tagError(faults []Fault) error {
	if len(faults) == 0 {
		return nil
	}
	return NewError(CodeValidation, nil, fmt.Sprintf("invalid tags (%.80s): %s", faults[0].Value, faults[0].Want), "")
}

// withReservedTags returns a copy of tags with the reserved tags that the configuration implies.
func (n *Node) withReservedTags(tags map[string]string, works bool) map[string]string {
	all := map[string]string{}
	maps.Copy(all, tags)
	for tag, on := range map[string]bool{workTag: works, relayTag: n.cfg.Network.RelayService} {
		if on {
			all[tag] = "true"
		}
	}
	if len(n.info.Authorities) > 0 {
		all[trustTag] = trustTagValue(n.info.Authorities)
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
func (n *Node) storeTags(s *selfState) error {
	diff := tagDifference(s.configured, s.tags)
	return n.storeChanges(tagsFile, diff, len(diff.Set)+len(diff.Deleted) > 0)
}

// loadTags returns the configured tags with the stored changes. Changes that are unreadable, or invalid together with the present
// configuration, are ignored: a node that refused to start could not be told to reset them.
func (n *Node) loadTags() map[string]string {
	if n.cfg.inMemory() {
		return n.cfg.Node.Tags
	}
	path := filepath.Join(n.cfg.DataDir, tagsFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return n.cfg.Node.Tags
	}
	var stored storedTags
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	tags := stored.applyTo(n.cfg.Node.Tags)
	if err == nil {
		err = n.checkTags(&selfState{tags: tags, works: n.cfg.Work.Enabled})
	}
	if err != nil {
		n.log.Warn("cannot apply the tags that were changed at run time; using the configured tags", "file", path, "error", err)
		return n.cfg.Node.Tags
	}
	if hidden := tagDifference(tags, n.cfg.Node.Tags).Set; len(hidden) > 0 {
		n.log.Warn("changes made at run time override configured tags; 'p2pnode tags reset' discards them",
			"tags", strings.Join(slices.Sorted(maps.Keys(hidden)), ","))
	}
	return tags
}
