package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func (a *app) apiTokenCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "token",
		Short: "Give applications their own access to the API",
		Long: `Manage the bearer tokens of this node's API. A token is valid only on the node that created it. Changes take effect at once and
survive restarts. To let a machine join the network, use 'p2pnode access invite' instead.`,
		Example: `  p2pnode token create shop --scope write --prefix shop/ >shop.token
  P2PNODE_TOKEN_FILE=shop.token p2pnode --api tcp://127.0.0.1:4748 state ls shop/
  p2pnode token revoke shop`,
		Args: knownSubcommand,
		RunE: showHelp,
	}
	c.AddCommand(a.tokenCreateCommand(), &cobra.Command{
		Use:   "ls",
		Short: "List the tokens, without their secrets",
		Args:  exactArgs(),
		RunE:  func(c *cobra.Command, _ []string) error { return a.ask(c.Context(), a.listTokens) },
	}, &cobra.Command{
		Use:   "revoke NAME",
		Short: "Revoke a token and end its open streams",
		Args:  exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				token, err := node.RevokeToken(ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(token)
				case !a.quiet:
					a.printf("revoked %s\n", plain(token.Name))
				}
				return nil
			})
		},
	})
	return c
}

func (a *app) tokenCreateCommand() *cobra.Command {
	var scope, prefix string
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token and print it",
		Long: `Create a token and print it on standard output. The node stores only its hash, so it cannot be shown again. Applications send it
to the TCP address in api.listen, or to api.group_socket.

With --prefix, the token can use only the keys that begin with that text, on every topic. It has no access to signed exports,
backups, members, events, locks or jobs.`,
		Args: exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			spec := api.TokenSpec{Name: args[0], Scope: input.Word(scope), Prefix: prefix}
			if !slices.Contains([]string{"read", "write", "admin"}, spec.Scope) {
				return usageError("--scope %q: must be read, write or admin", scope)
			}
			if strings.HasSuffix(prefix, "*") {
				a.warn("the * in --prefix is not a wildcard: it matches only itself", "")
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				token, err := node.CreateToken(ctx, spec)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(token)
				}
				a.printf("%s\n", plain(token.Secret))
				a.note("created token %s with scope %s; it cannot be shown again", spec.Name, spec.Scope)
				return nil
			})
		},
	}
	c.Flags().StringVar(&scope, "scope", "read", "what the token allows: read, write or admin")
	c.Flags().Var((*nonEmpty)(&prefix), "prefix", "allow only the keys that begin with this text, such as shop/")
	return c
}

func (a *app) listTokens(ctx context.Context, node *api.Client) error {
	tokens, err := node.Tokens(ctx)
	switch {
	case err != nil:
		return err
	case a.json:
		return a.writeJSON(map[string]any{"items": orEmpty(tokens)})
	case a.quiet:
		for _, token := range tokens {
			a.printf("%s\n", plain(token.Name))
		}
		return nil
	}
	t := a.table("NAME", "SCOPE", "PREFIX", "CREATED")
	for _, token := range tokens {
		created := "in api.token_file"
		if !token.Created.IsZero() {
			created = token.Created.Local().Format(time.DateTime)
		}
		t.row(plain(token.Name), plain(token.Scope), firstOf(plain(token.Prefix), "-"), created)
	}
	return t.write()
}
