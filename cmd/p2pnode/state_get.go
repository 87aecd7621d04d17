package main

import (
	"context"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stateGetCommand() *cobra.Command {
	var raw, proof bool
	var owner string
	var at uint64
	c := &cobra.Command{
		Use:   "get KEY",
		Short: "Read a key",
		Long: `Print the value of a key, followed by a newline. On a terminal, control and bidirectional formatting characters are escaped.
With --raw, print exactly the bytes of the value.

With --proof, print a JSON document that proves that the owner signed the entry, or the tombstone of a deleted key. 'p2pnode
state verify' checks the proof offline.

With --at, print one of the earlier versions that 'p2pnode state history' lists.`,
		Args: exactArgs("KEY"),
		RunE: func(c *cobra.Command, args []string) error {
			if proof && raw {
				return usageError("--proof and --raw are mutually exclusive")
			}
			past := c.Flags().Changed("at")
			switch {
			case past && proof:
				return usageError("--proof and --at are mutually exclusive")
			case past && at == 0:
				return usageError("--at 0: versions start at 1")
			}
			return a.ask(c.Context(), func(ctx context.Context, client *api.Client) error {
				if proof {
					p, err := client.Prove(ctx, args[0], owner)
					if err != nil {
						return err
					}
					return a.writeJSON(p)
				}
				read := client.Get
				if past {
					read = func(ctx context.Context, key, owner string) (api.Value, error) { return client.At(ctx, key, owner, at) }
				}
				v, err := read(ctx, args[0], owner)
				if missing := answerWithCode(err, node.CodeNotFound); missing != nil {
					if owner == "" && !past && strings.HasPrefix(args[0], gossipstate.OwnedPrefix) {
						missing.Hint = "each node has its own keys under ~/: read another node's with --owner NAME"
					}
				}
				if err != nil {
					return err
				}
				return a.showValue(v, raw)
			})
		},
	}
	c.Flags().BoolVar(&raw, "raw", false, "print exactly the bytes of the value, without a newline")
	c.Flags().BoolVar(&proof, "proof", false, "print a JSON proof that the owner signed the entry")
	c.Flags().Uint64Var(&at, "at", 0, "read the key as it was at this version")
	c.Flags().Var((*nonEmpty)(&owner), "owner", "read this owner's entry instead of the merged value: a name, peer ID or ID suffix")
	return c
}

func (a *app) showValue(v api.Value, raw bool) error {
	switch {
	case a.json:
		return a.writeJSON(v)
	case raw:
		_, err := a.out.Write(v.Value)
		return err
	}
	text := string(v.Value)
	if a.terminal() {
		if isBinary(text) {
			return node.NewError(node.CodeBadUsage, nil, "the value of "+plain(v.Key)+" is "+size(len(v.Value))+" of data that a terminal cannot display",
				"redirect --raw to a file, or use --json to see it as base64")
		}
		text = display.PlainLines(text)
	}
	a.printf("%s\n", text)
	return nil
}

// isBinary reports whether s is data rather than text: it has a zero byte, or both invalid UTF-8 and ASCII control characters.
func isBinary(s string) bool {
	control := func(r rune) bool { return r < ' ' && !unicode.IsSpace(r) }
	return strings.ContainsRune(s, 0) || !utf8.ValidString(s) && strings.ContainsFunc(s, control)
}
