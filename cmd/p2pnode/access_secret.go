package main

// This file holds 'access new-secret' and 'access make-private'.

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxPassphraseFile limits the file of 'access new-secret', in bytes.
const maxPassphraseFile = 64 << 10

const changeHelp = `Run it on any member that has synced. No node restarts, and a member that is away follows when it returns. The command first shows
who stays and which readers it cuts off, and asks. Check that list: a peer that has joined with a leaked address stays too, unless
you name it with --without. The shared keys of a member that is left out stay, and its keys under ~/ are removed.`

func (a *app) accessNewSecretCommand() *cobra.Command {
	return a.secretChangeCommand(&cobra.Command{
		Use:   "new-secret [@FILE]",
		Short: "End all old addresses, links and grants, and keep the members",
		Long: `Give the network a new secret, which ends all old addresses, links and grants. The secret is random, or the passphrase in FILE.
You can set that passphrase as network.secret on your machines before, during or after the command.

` + changeHelp,
		Example: `  p2pnode access new-secret --without contractor
  p2pnode access new-secret @passphrase.txt --yes`,
		Args: argsBetween(0, "@FILE"),
	}, api.SecretChange{})
}

func (a *app) accessMakePrivateCommand() *cobra.Command {
	return a.secretChangeCommand(&cobra.Command{
		Use:   "make-private",
		Short: "End all old addresses, links and grants, and make this node the authority",
		Long: `Make the network private, with this node as its authority. That ends all addresses, links and grants; new machines need an
invite. Workers and handlers give the authority no right to run programs until their own configuration names it.

` + changeHelp,
		Args: exactArgs(),
	}, api.SecretChange{Private: true})
}

func (a *app) secretChangeCommand(c *cobra.Command, change api.SecretChange) *cobra.Command {
	var yes bool
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if len(args) > 0 {
			if change.Secret, err = readPassphrase(args[0]); err != nil {
				return err
			}
		}
		if !yes && !change.DryRun {
			if change.Only, err = a.confirmChange(c.Context(), change); err != nil {
				return err
			}
		}
		done, err := a.changeSecret(c.Context(), change)
		switch {
		case err != nil:
			return err
		case a.json:
			return a.writeJSON(done)
		case a.quiet:
			return nil
		case done.Changed && (yes || change.DryRun):
			err = a.showChangePlan(done)
		}
		a.showChangeOutcome(done, change.Private)
		return err
	}
	c.Flags().StringSliceVar(&change.Without, "without", nil, "leave out this member; may be repeated")
	c.Flags().BoolVar(&change.DryRun, "dry-run", false, dryRunHelp)
	yesFlag(c, &yes)
	return c
}

// readPassphrase returns the secret in the file that arg names. No error quotes arg, which may be the passphrase itself.
func readPassphrase(arg string) (string, error) {
	file, isFile := strings.CutPrefix(arg, "@")
	if !isFile {
		return "", usageError("give the passphrase in a file, as @FILE, so that it stays out of the shell's history")
	}
	text, err := input.ReadFile(file, maxPassphraseFile)
	if err != nil {
		return "", readError(file, err)
	}
	secret, err := gate.ReadSecret(string(text))
	if err != nil {
		return "", node.NewError(node.CodeValidation, err, plain(file)+": "+err.Error(), "")
	}
	return secret.Encode(), nil
}

func (a *app) changeSecret(ctx context.Context, change api.SecretChange) (done api.SecretReport, err error) {
	err = a.talk(ctx, removalTimeout, func(ctx context.Context, client *api.Client) (err error) {
		done, err = client.ChangeSecret(ctx, change)
		return err
	})
	a.warnOfRemoval(done.Warnings, nil)
	return done, err
}

// confirmChange shows what the change would do, and asks. It returns the members that the user has seen stay.
func (a *app) confirmChange(ctx context.Context, change api.SecretChange) (stay []string, err error) {
	change.DryRun = true
	plan, err := a.changeSecret(ctx, change)
	if err != nil || !plan.Changed {
		return nil, err
	}
	if !a.json {
		if err := a.showChangePlan(plan); err != nil {
			return nil, err
		}
	}
	for _, m := range plan.Stay {
		stay = append(stay, m.Peer)
	}
	return stay, a.confirm("end all old addresses, links and grants, and keep " + count(len(stay), "member") + "?")
}

func (a *app) showChangePlan(plan api.SecretReport) error {
	t := a.table("PEER", "NAME", "STATUS", "ACCESS")
	for _, group := range []struct {
		members []api.SecretMember
		access  string
	}{{plan.Stay, "stays"}, {plan.LeftOut, "left out"}} {
		for _, m := range group.members {
			// A forgotten member has no name, so --without needs its full ID.
			t.row(a.id(m.Peer, m.Name == ""), cell(firstOf(m.Name, none), 24), plain(m.Status), group.access)
		}
	}
	for _, v := range plan.CutOff {
		if v.Addr == "" {
			t.row(shortID(v.Peer), none, "has a grant", "cut off")
		} else {
			t.row(shortID(v.Peer), none, "reads from "+cell(v.Addr, 48), "cut off")
		}
	}
	return t.write()
}

func (a *app) showChangeOutcome(done api.SecretReport, private bool) {
	outcome, next := "the network has a new secret", "'p2pnode id --addrs' and 'p2pnode link' print new addresses and links"
	if private {
		outcome, next = "the network is private, and this node is its authority", "add machines with 'p2pnode access invite'"
	}
	switch {
	case !done.Changed && private:
		a.printf("%s (no change)\n", outcome)
		return
	case !done.Changed:
		a.printf("the network has this secret already (no change)\n")
		return
	case done.DryRun:
		a.printf("dry run: nothing was changed\n")
		return
	}
	var late []string
	for _, m := range done.Stay {
		if !m.Followed {
			late = append(late, nameAndID(m.Name, m.Peer))
		}
	}
	a.printf("%s; %d of %s have followed\n", outcome, len(done.Stay)-len(late), count(len(done.Stay), "member"))
	if len(late) > 0 {
		a.printf("these follow when they return: %s\n", strings.Join(late, ", "))
	}
	a.printf("%s\n", next)
}
