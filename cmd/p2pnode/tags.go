package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) tagsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "tags",
		Short: "Show or change this node's tags",
		Long: `Show this node's tags and where each comes from. Tags are labels that all members see and can use to select nodes.

Changes take effect immediately and survive restarts. They override node.tags and 'run --tag' until 'p2pnode tags reset'.`,
		Example: `  p2pnode tags set role=db zone=eu
  p2pnode members --tag role=db --tag zone=eu
  p2pnode tags del zone`,
		Args: knownSubcommand,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				tags, err := node.Tags(ctx)
				if err != nil {
					return err
				}
				return a.showTags(tags)
			})
		},
	}
	c.AddCommand(&cobra.Command{
		Use:   "set NAME=VALUE...",
		Short: "Add or overwrite tags",
		Long: `Add or overwrite tags, and keep all others. A name is 1 to 32 characters of a-z, 0-9, - and _. A value is printable text without
spaces. All names and values together take at most 512 bytes. The tags work, relay and trusts are reserved.`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usageError("missing NAME=VALUE")
			}
			set := config.TagFlag{}
			for _, arg := range args {
				if !utf8.ValidString(arg) { // JSON would replace the invalid bytes
					return usageError("tag %q: must be valid UTF-8", arg)
				}
				if len(args) > 1 && !strings.Contains(arg, "=") { // probably "tags set zone eu"
					return usageError("tag %q: must be NAME=VALUE, or NAME= for an empty value", arg)
				}
				if err := set.Set(arg); err != nil {
					return usageError("tag %q: %v", arg, err)
				}
			}
			return a.changeTags(c.Context(), api.TagChange{Set: set})
		},
	}, &cobra.Command{
		Use:   "del NAME...",
		Short: "Remove tags, including configured ones",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usageError("missing NAME")
			}
			return a.changeTags(c.Context(), api.TagChange{Delete: args})
		},
	}, &cobra.Command{
		Use:   "reset",
		Short: "Discard all changes and return to the configured tags",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.changeTags(c.Context(), api.TagChange{Reset: true})
		},
	})
	return c
}

func (a *app) changeTags(ctx context.Context, change api.TagChange) error {
	return a.ask(ctx, func(ctx context.Context, node *api.Client) error {
		if len(change.Delete) > 0 {
			a.warnOfAbsentTags(ctx, node, change.Delete)
		}
		tags, err := node.SetTags(ctx, change)
		if err != nil || a.quiet && !a.json {
			return err
		}
		return a.showTags(tags)
	})
}

func (a *app) warnOfAbsentTags(ctx context.Context, node *api.Client, names []string) {
	tags, err := node.Tags(ctx)
	if err != nil {
		return // the change that follows reports it
	}
	for _, name := range names {
		if _, present := tags.Current[name]; !present {
			a.warn(fmt.Sprintf("this node has no tag %q", name), "")
		}
	}
}

func (a *app) showTags(tags api.NodeTags) error {
	all := map[string]string{}
	maps.Copy(all, tags.Configured)
	maps.Copy(all, tags.Current)
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string `json:"schema"`
			api.NodeTags
		}{"p2pnode.tags/v1", tags})
	case a.quiet:
		for _, pair := range config.TagPairs(tags.Current) {
			a.printf("%s\n", plain(pair))
		}
		return nil
	case len(all) == 0:
		a.note("no tags; add one with: %s", a.next("tags", "set", "NAME=VALUE"))
		return nil
	}
	t := a.table("NAME", "VALUE", "SOURCE")
	for _, name := range slices.Sorted(maps.Keys(all)) {
		value, present := tags.Current[name]
		configured, isConfigured := tags.Configured[name]
		source := "configuration"
		switch {
		case !present:
			value, source = none, "deleted at run time (configured: "+plain(configured)+")"
		case !isConfigured:
			source = "set at run time"
		case value != configured:
			source = "set at run time (configured: " + plain(configured) + ")"
		}
		t.row(plain(name), plain(value), source)
	}
	return t.write()
}
