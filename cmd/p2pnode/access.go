package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) accessCommand() *cobra.Command {
	return parent("access", "Show and change who can join",
		a.accessLsCommand(), a.accessInviteCommand(), a.accessGrantCommand(), a.accessRetireCommand(), a.accessRevokeCommand(), a.accessForgetCommand(),
		a.accessPublishCommand(), a.accessUnpublishCommand(), a.accessLogCommand(), a.accessLeaveCommand(),
		a.accessNewSecretCommand(), a.accessMakePrivateCommand())
}

func (a *app) accessLsCommand() *cobra.Command {
	var full bool
	c := &cobra.Command{
		Use:   "ls",
		Short: "Show who can join: the permitted peers, the write rules, the published topics and the peers that were refused lately",
		Args:  exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				list, err := node.Access(ctx)
				if err != nil {
					return err
				}
				return a.showAccess(ctx, node, list, full, time.Now())
			})
		},
	}
	c.Flags().BoolVar(&full, "full", false, "show full peer IDs")
	return c
}

func (a *app) showAccess(ctx context.Context, client *api.Client, list api.AccessList, full bool, now time.Time) error {
	a.warnOfLiteralStars(list.Rules)
	switch {
	case a.json:
		return a.writeJSON(list)
	case a.quiet:
		for _, r := range list.Rules {
			if r.Kind == "member" {
				a.printf("%s\n", r.Peer)
			}
		}
		return nil
	case len(list.Authorities) == 0:
		a.printf("the network is %s; who can join: %s\n", plain(list.Mode), whoCanJoin(node.Mode(list.Mode), list.OpenMembers))
		if len(list.Rules) == 0 {
			return a.showRefused(list.Refused, now)
		}
		a.printf("\n")
	}
	called := names{node: client}
	t := a.table("PEER", "NAME", "RULE", "BY", "SINCE")
	row := func(id, rule string, r api.AccessRule) {
		by, since := "configuration", none
		if r.By != "" {
			by, since = called.of(ctx, r.By), age(r.Since.Time, now)
		}
		name := called.of(ctx, id)
		if name == shortID(id) {
			name = cell(firstOf(r.Name, none), 24)
		}
		t.row(a.id(id, full), name, rule, by, since)
	}
	for _, r := range list.Rules {
		switch r.Kind {
		case "member":
			if r.Ephemeral {
				r.Role = withReadOnly("ephemeral", r.Role == string(gossipstate.RoleReadOnly))
			}
			row(r.Peer, r.Role, r)
		case "forget":
			row(r.Peer, "forgotten", r)
		case "retired":
			if r.Revoked {
				row(r.Peer, "revoked, keys kept", r)
			} else {
				row(r.Peer, "retired", r)
			}
		case "publish":
			t.row("anyone", none, "reads topic "+cell(r.Topic, 32), called.of(ctx, r.By), age(r.Since.Time, now))
		case "write":
			for _, w := range r.Writers {
				row(w, ruleCell(r), r)
			}
			if len(r.Writers) == 0 {
				t.row("nobody", none, ruleCell(r), called.of(ctx, r.By), age(r.Since.Time, now))
			}
		}
	}
	if err := t.write(); err != nil {
		return err
	}
	return a.showRefused(list.Refused, now)
}

// withReadOnly completes the description of a membership for a table.
func withReadOnly(kind string, readOnly bool) string {
	if readOnly {
		return kind + ", read-only"
	}
	return kind
}

func (a *app) accessGrantCommand() *cobra.Command {
	change := api.AccessChange{Do: "grant"}
	var prefix string
	var yes bool
	c := &cobra.Command{
		Use:   "grant PEER...",
		Short: "Grant peers membership, authority or write access",
		Long: `Allow a peer to join the network. A peer that has never been a member must be given by its full peer ID, which 'p2pnode id'
prints on that peer. In a private network, run this on an authority. In any other, run it on any member: it tells the network's secret
to a new node that has only a plain address, and takes no other flag than --dry-run.

With --write, restrict the shared keys under a prefix to the peers that have been granted it, and grant it to PEER, which
must already be a member. PEER adopts the values that other members wrote there, unless --drop-keys is given. If it
cannot, nothing changes and the error says what to do. 'menu/*' and 'menu/' are the same prefix.

With --write '*' --topic, restrict a whole topic in the same way, including its events and the keys under ~/. Those keys of
other members cannot be adopted, and are hidden.

With --read-only, the other nodes ignore or refuse everything that the peer writes or asks of them. A peer that is already a
member first hands over its shared keys, as with 'p2pnode access retire'. A grant without the flag makes it an ordinary member.

With --authority, the peer's own access list also applies until the peer is revoked.

If PEER was revoked, or keys would be removed, the command asks first, or needs --yes without a terminal.

Several peers are granted in order, and the command stops at the first that fails.`,
		Args: func(c *cobra.Command, args []string) error {
			return exactArgs(slices.Repeat([]string{"PEER"}, max(1, len(args)))...)(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := checkRuleFlags(c, prefix, change.Topic); err != nil {
				return err
			}
			if c.Flags().Changed("write") {
				if change.Write = &prefix; change.Authority {
					return usageError("--authority and --write are mutually exclusive")
				}
			}
			switch {
			case change.ReadOnly && (change.Authority || change.Write != nil || change.DropKeys):
				return usageError("--read-only cannot be combined with --authority, --write or --drop-keys")
			case change.ReadOnly:
			case change.Write == nil && (change.DropKeys || change.Force):
				return usageError("--drop-keys and --force need --write")
			}
			if change.DropKeys && len(args) > 1 {
				return usageError("--drop-keys takes one PEER: it would remove the values of the others before their grants")
			}
			what := "is allowed to join"
			switch {
			case change.ReadOnly:
				what = "is a read-only member"
			case change.Authority:
				what = "is an authority"
			case change.Write != nil:
				what = "may write"
			}
			for _, change.Peer = range args {
				if err := a.changeAccess(c.Context(), change, what, yes); err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().BoolVar(&change.Authority, "authority", false, "make the peer an authority, so that its own access list also applies")
	c.Flags().BoolVar(&change.ReadOnly, "read-only", false, "let the peer read everything and change nothing")
	c.Flags().StringVar(&prefix, "write", "", "grant write access to the shared keys with this prefix, and deny it to peers without a grant")
	ruleTopicFlag(c, &change.Topic)
	yesFlag(c, &yes)
	c.Flags().BoolVar(&change.DropKeys, "drop-keys", false, "with --write, remove the values that other members wrote")
	c.Flags().BoolVar(&change.Force, "force", false, "with --write or --read-only, continue even if values cannot be adopted")
	c.Flags().BoolVar(&change.DryRun, "dry-run", false, dryRunHelp)
	return c
}

func (a *app) accessForgetCommand() *cobra.Command {
	change := api.AccessChange{Do: "forget"}
	var yes bool
	c := &cobra.Command{
		Use:   "forget PEER",
		Short: "Drop the state of a member that is dead or has left",
		Long: `Drop the state of a member that is dead or has left. On an authority, this applies to every node. Without authorities it applies
to this node only, and must be repeated on each node. The member returns when it restarts or is granted membership again.

Shared keys that the member wrote last are removed with it, unless a node has adopted them. The command then asks first, or
needs --yes without a terminal. With --keep-keys, this node adopts them; if it cannot adopt all of them, the member is not forgotten.`,
		Args: exactArgs("PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			change.Peer = args[0]
			return a.changeAccess(c.Context(), change, "is forgotten", yes)
		},
	}
	yesFlag(c, &yes)
	c.Flags().BoolVar(&change.KeepKeys, "keep-keys", false, "adopt the member's shared keys first, so that they are kept")
	c.Flags().BoolVar(&change.DryRun, "dry-run", false, dryRunHelp)
	return c
}

// nameAndID describes a member in a message. name may be empty.
func nameAndID(name, id string) string {
	if name == "" {
		return shortID(id)
	}
	return fmt.Sprintf("%s (%s)", plain(name), shortID(id))
}

// accessEffects describes the effects of an access change: where it applied, and what happened to shared keys.
func accessEffects(done api.AccessOutcome) (effects string) {
	removed := "shared key"
	if done.Rule != nil && !gossipstate.Shared("", done.Rule.Prefix) { // the rule of a topic also hides owned keys
		removed = "key"
	}
	if done.Local {
		effects = " on this node only"
	}
	if done.KeysKept > 0 {
		effects += "; " + count(done.KeysKept, "shared key") + " kept"
	}
	if done.KeysRemoved > 0 {
		effects += "; " + count(done.KeysRemoved, removed) + " removed"
	}
	if done.KeysRevealed > 0 {
		effects += "; " + count(done.KeysRevealed, "hidden value") + " visible again"
	}
	return effects
}

func accessTimeout(change api.AccessChange) time.Duration {
	if change.Write != nil || change.Do == "grant" {
		return removalTimeout
	}
	return requestTimeout
}

func requestAccessChange(ctx context.Context, client *api.Client, change api.AccessChange) (api.AccessOutcome, error) {
	done, err := client.ChangeAccessOutcome(ctx, change)
	if unknown := answerWithCode(err, node.CodeUnknownMember); unknown != nil && change.Do == "grant" && change.Write == nil {
		unknown.Hint = "a node that is not a member yet is known only by its full peer ID: run 'p2pnode id' on it"
	}
	return done, err
}

// changeAccess asks the node to change its access list, and prints the result. what says what the peer then is or may do.
// Unless yes is set, it first gets the user's consent to any risk.
func (a *app) changeAccess(ctx context.Context, change api.AccessChange, what string, yes bool) (err error) {
	var shown []api.Problem
	if !yes {
		if shown, err = a.consentToChange(ctx, change); err != nil {
			return err
		}
	}
	return a.talk(ctx, accessTimeout(change), func(ctx context.Context, client *api.Client) error {
		done, err := requestAccessChange(ctx, client, change)
		if err != nil {
			return err
		}
		rule := cmp.Or(done.Rule, &api.RuleReport{})
		a.warnOfRemoval(rule.Warnings, shown)
		if change.Do == "revoke" && !change.DryRun {
			a.warnOfLocked(ctx, client)
		}
		if done.ListPending {
			a.warn("the new authority has not copied the access list, so do not restart any node with it as --authority yet",
				"make sure that it runs, and repeat this command until the warning is gone")
		}
		if done.Local && done.Changed && !done.DryRun {
			a.warn("the network has no authority, so other nodes still hold this member's state and will not agree with this node",
				"repeat the command on each node, or wait for membership.forget_after")
		}
		switch {
		case a.json:
			return a.writeJSON(done)
		case a.quiet:
			return nil
		}
		who := "every member"
		if done.Peer != "" {
			who = nameAndID(done.Name, done.Peer)
		} else {
			what = "may write"
		}
		if change.Write != nil {
			what += " " + ruleSubject(rule.Prefix)
		}
		if done.Former != nil {
			what += "; it was " + formerText(done.Former)
		}
		if done.WasReadOnly {
			what += " and no longer read-only"
		}
		if !done.Changed {
			what += " (no change)"
		}
		if done.DryRun {
			who = "dry run: " + who
		}
		a.printf("%s %s%s\n", who, what, accessEffects(done))
		for _, t := range rule.Topics {
			a.printf("  topic %s: %d kept, %d removed", plain(t.Topic), t.Kept, t.Removed)
			a.endCounts([]namedCount{{t.Revealed, "visible again"}})
		}
		return nil
	})
}

// warnIfNotAdmitted warns if the network has refused the node, whose answers then do not reflect the network.
func (a *app) warnIfNotAdmitted(ctx context.Context, c *api.Client) {
	s, err := c.Status(ctx)
	if err != nil {
		return
	}
	for _, p := range s.Problems {
		if p.Code == node.CodeNotAdmitted {
			a.warn("this node is not admitted, so its view is incomplete: "+plain(p.Detail), plain(p.Hint))
		}
	}
}
