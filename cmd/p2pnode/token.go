package main

import (
	"cmp"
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
	var limits api.TokenLimits
	var expires time.Duration
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token and print it",
		Long: `Create a token and print it on standard output. The node stores only its hash, so it cannot be shown again. Applications send it
to the TCP address in api.listen, or to api.group_socket.

With --prefix, --service or --lock, the token can use only what these flags name, and can be given several of them. It has no
access to other keys, services and locks, or to signed exports, backups, members, events or jobs.

With --expires, the token stops working after that time, and its open streams end. It stays listed until it is revoked or its
name is used again.`,
		Example: `  p2pnode token create cron --scope write --lock nightly --expires 90d
  p2pnode token create shop --scope write --prefix shop/ --service shop`,
		Args: exactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			spec := api.TokenSpec{Name: args[0], Scope: input.Word(scope), Prefix: prefix}
			if !slices.Contains([]string{"read", "write", "admin"}, spec.Scope) {
				return usageError("--scope %q: must be read, write or admin", scope)
			}
			if c.Flags().Changed("expires") && (expires < time.Second || expires > 3650*24*time.Hour) {
				return usageError("--expires must be between 1s and 3650d; omit it for a token that does not expire")
			}
			spec.ExpiresSeconds = expires.Seconds()
			if c.Flags().Changed("service") || c.Flags().Changed("lock") { // an empty value must not lift the limits
				spec.Limits = &limits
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
	c.Flags().StringSliceVar(&limits.Services, "service", nil, "allow only the service `NAME` (comma-separated or repeated)")
	c.Flags().StringSliceVar(&limits.Locks, "lock", nil, "allow only the lock `NAME` (comma-separated or repeated)")
	c.Flags().DurationVar(&expires, "expires", 0, "how long the token is valid, such as 90d (default: until it is revoked)")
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
	t := a.table("NAME", "SCOPE", "PREFIX", "SERVICES", "LOCKS", "EXPIRES", "CREATED")
	for _, token := range tokens {
		created := "in api.token_file"
		if !token.Created.IsZero() {
			created = token.Created.Local().Format(time.DateTime)
		}
		limits := cmp.Or(token.Limits, &api.TokenLimits{})
		listed := func(names ...string) string { return firstOf(plain(strings.Join(names, ",")), "-") }
		t.row(plain(token.Name), plain(token.Scope), listed(token.Prefix), listed(limits.Services...), listed(limits.Locks...),
			tokenExpiry(token), created)
	}
	return t.write()
}

func tokenExpiry(token api.Token) string {
	switch {
	case token.Expired:
		return "expired"
	case token.Expires.IsZero():
		return "never"
	}
	return "in " + span(time.Until(token.Expires.Time))
}
