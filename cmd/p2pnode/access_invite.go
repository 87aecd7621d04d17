package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) accessInviteCommand() *cobra.Command {
	var r api.InviteRequest
	var expires time.Duration
	c := &cobra.Command{
		Use:   "invite",
		Short: "Print a token with which a machine can join",
		Long: `Create an invite on an authority, and print its token on standard output. Pass it to 'p2pnode run --invite' on the new machine.
The token is a secret that allows joining and nothing else. No node stores it, so it cannot be shown again.

An ordinary member can read all state. Unless a write rule forbids it, it can also overwrite or delete any shared key, offer any
service, send events and queries, report the results of jobs, join rings, take locks and accuse other members of having failed.
It cannot change the access list. For a proxy, a laptop or a browser, use --read-only: such a member can only read.`,
		Example: `  p2pnode access invite
  p2pnode access invite --name db
  p2pnode access invite --read-only
  p2pnode access invite --uses 50 --expires 7d --ephemeral >invite.txt`,
		Args: knownSubcommand,
		RunE: func(c *cobra.Command, _ []string) error {
			if r.Uses < 1 || expires < time.Second || expires > 365*24*time.Hour {
				return usageError("--uses must be at least 1, and --expires between 1s and 365d")
			}
			r.ExpiresSeconds = expires.Seconds()
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				created, err := node.CreateInvite(ctx, r)
				if err != nil {
					return err
				}
				a.showInviteAddrs(c.ErrOrStderr(), created.Token, len(r.Addrs) == 0)
				if a.json {
					return a.writeJSON(created)
				}
				if a.printf("%s\n", created.Token); !a.quiet {
					fmt.Fprintf(c.ErrOrStderr(), "invite %s expires in %s; save it in a file on the new machine, and run: p2pnode run --invite @FILE\n", created.ID, span(expires))
				}
				return nil
			})
		},
	}
	c.Flags().DurationVar(&expires, "expires", time.Hour, "how long the token can be used, up to 365d")
	c.Flags().IntVar(&r.Uses, "uses", 1, "how many peers may join with it, up to 1000")
	c.Flags().BoolVar(&r.Ephemeral, "ephemeral", false, "retire each of those members after it has gone")
	c.Flags().Var((*nonEmpty)(&r.Name), "name", "give the member this name, whatever it calls itself; no other member can take it meanwhile")
	c.Flags().BoolVar(&r.ReadOnly, "read-only", false, "let those members read everything and change nothing")
	c.Flags().StringArrayVar(&r.Addrs, "addr", nil, "HOST:PORT of this node, or multiaddr of a member, to use instead of the detected addresses (repeatable)")
	c.AddCommand(a.inviteLsCommand(), a.inviteRevokeCommand())
	return c
}

// showInviteAddrs prints where a token leads. A token without an address gets a warning in every mode of output.
func (a *app) showInviteAddrs(w io.Writer, text string, detected bool) {
	token, err := invite.Parse(text)
	if err != nil {
		return // a later release has made it
	}
	if len(token.Endpoints()) == 0 {
		fmt.Fprintln(w, "warning: the token has no address, because this node advertises none; "+
			"repeat with --addr HOST:PORT, or set network.address")
		return
	}
	if a.quiet || a.json {
		return
	}
	fmt.Fprintf(w, "addresses in the token: %s\n", plain(strings.Join(token.Endpoints(), ", ")))
	public := func(p peer.AddrInfo) bool { return slices.ContainsFunc(p.Addrs, manet.IsPublicAddr) }
	if detected && !slices.ContainsFunc(token.Peers, public) {
		fmt.Fprintln(w, "none is public; for a machine outside this network, repeat with --addr HOST:PORT")
	}
}

func (a *app) inviteLsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ls",
		Short: "List the invites",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				list, err := node.Access(ctx)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(map[string]any{"invites": append([]api.Invite{}, list.Invites...)})
				case a.quiet:
					for _, i := range list.Invites {
						a.printf("%s\n", i.ID)
					}
					return nil
				}
				return a.showInvites(ctx, node, list.Invites, time.Now())
			})
		},
	}
}

func (a *app) showInvites(ctx context.Context, node *api.Client, invites []api.Invite, now time.Time) error {
	called := names{node: node}
	t := a.table("INVITE", "STATUS", "USED", "EXPIRES", "MEMBERS", "BY", "NAME")
	for _, i := range invites {
		expires, kind := none, "permanent"
		if i.Expires.After(now) {
			expires = "in " + span(i.Expires.Sub(now))
		}
		if i.Ephemeral {
			kind = "ephemeral"
		}
		t.row(i.ID, i.Status, fmt.Sprintf("%d of %d", i.Used, i.Uses), expires, withReadOnly(kind, i.ReadOnly),
			called.of(ctx, i.By), cell(firstOf(i.Name, none), 64))
	}
	return t.write()
}

func (a *app) inviteRevokeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "revoke INVITE",
		Short: "Revoke an invite, given by its ID or token; its members stay",
		Args:  exactArgs("INVITE"),
		RunE: func(c *cobra.Command, args []string) error {
			id := strings.ToLower(args[0])
			if token, err := invite.Parse(args[0]); err == nil {
				id = invite.ID(token.Key())
			} else if _, err := hex.DecodeString(id); err != nil || id == "" {
				return usageError("INVITE must be a whole token, or an ID from 'p2pnode access invite ls'")
			}
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				done, err := node.RevokeInvite(ctx, id)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(done)
				case !a.quiet:
					a.printf("invite %s is revoked\n", id)
				}
				return nil
			})
		},
	}
}

// showRefused prints full peer IDs, which a grant needs.
func (a *app) showRefused(refused []api.RefusedPeer, now time.Time) error {
	if len(refused) == 0 {
		return nil
	}
	a.printf("\n")
	t := a.table("REFUSED BY THIS NODE", "FROM", "ATTEMPTS", "LAST", "FORMER MEMBER")
	for _, p := range refused {
		former := none
		if p.Former != nil {
			former = cell(firstOf(p.Former.Name, "name unknown"), 24) + ", " + formerText(p.Former)
		}
		t.row(p.Peer, cell(p.Address, 60), fmt.Sprint(p.Attempts), age(p.Last.Time, now), former)
	}
	return t.write()
}

// formerText says how and when a member was removed.
func formerText(f *api.FormerMember) string {
	how := "retired"
	if f.Revoked {
		how = "revoked"
	}
	return how + " at " + f.Removed.UTC().Format(time.RFC3339)
}
