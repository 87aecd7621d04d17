package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) lockCommand() *cobra.Command {
	return parent("lock", "Run a command on one node at a time, and inspect locks",
		a.lockRunCommand(), a.lockLsCommand(), a.lockCheckCommand(), a.lockBreakCommand(), a.lockGuardCommand())
}

const consistentHelp = "ask the leader instead of reading what gossip has brought"

func (a *app) lockLsCommand() *cobra.Command {
	var consistent bool
	c := &cobra.Command{
		Use:   "ls",
		Short: "List the locks that are held",
		Long: `List the locks that are held, with their holders and fencing tokens. The list comes from gossip and may be out of date, for as
long as the node is cut off from the voters. --consistent asks the leader, which needs a majority of the voters.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.talk(c.Context(), consensusTimeout, func(ctx context.Context, client *api.Client) error {
				locks, err := client.Locks(ctx, consistent)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(struct {
						Schema string     `json:"schema"`
						Locks  []api.Lock `json:"locks"`
					}{"p2pnode.locks/v1", orEmpty(locks)})
				case len(locks) == 0:
					a.note("no lock is held; take one with: %s -- COMMAND", a.next("lock", "run", "NAME"))
					return nil
				}
				who, t := &names{node: client}, a.table("NAME", "HOLDER", "TOKEN", "AGE", "TTL", "WAITERS", "VALUE")
				for _, l := range locks {
					t.row(plain(l.Name), holderOf(ctx, l, who), l.Token, age(l.Since.Time, time.Now()), ttlOf(l), l.Waiters, firstOf(lockValue(l), none))
				}
				return t.write()
			})
		},
	}
	c.Flags().BoolVar(&consistent, "consistent", false, consistentHelp)
	return c
}

func holderOf(ctx context.Context, l api.Lock, who *names) string {
	if l.Broken {
		return who.of(ctx, l.Holder) + " (broken)"
	}
	return who.of(ctx, l.Holder)
}

func ttlOf(l api.Lock) time.Duration {
	return time.Duration(l.TTLSeconds * float64(time.Second)).Round(time.Millisecond)
}

func lockValue(l api.Lock) string {
	switch {
	case l.Text != nil:
		return cell(*l.Text, 128)
	case len(l.Value) > 0:
		return "(binary)"
	}
	return ""
}

// tokenCommand returns a command with the arguments NAME and TOKEN.
func (a *app) tokenCommand(c *cobra.Command, run func(ctx context.Context, client *api.Client, name string, token api.Uint64) error) *cobra.Command {
	c.Args = exactArgs("NAME", "TOKEN")
	c.RunE = func(c *cobra.Command, args []string) error {
		var token api.Uint64
		if err := token.UnmarshalText([]byte(args[1])); err != nil {
			return usageError("TOKEN: %v", err)
		}
		return a.talk(c.Context(), consensusTimeout, func(ctx context.Context, client *api.Client) error { return run(ctx, client, args[0], token) })
	}
	return c
}

func (a *app) lockCheckCommand() *cobra.Command {
	return a.tokenCommand(&cobra.Command{
		Use:   "check NAME TOKEN",
		Short: "Check with the leader that a token holds a lock",
		Long: `Ask the leader whether TOKEN holds the lock NAME. The exit code is 0 if it does, and 8 if it does not.

The lock can be lost right after the check. To protect a resource, have the resource reject tokens smaller than the largest that it
has seen.`,
		Example: `  p2pnode lock check backup "$P2PNODE_LOCK_TOKEN"`,
	}, func(ctx context.Context, client *api.Client, name string, token api.Uint64) error {
		l, err := findHolder(ctx, client, name, token)
		who := &names{node: client}
		switch {
		case err != nil:
			return err
		case !l.Held:
			return node.NewError(node.CodeNotHolder, nil, fmt.Sprintf("token %s does not hold %s: the lock is free", token, name), "")
		case l.Token != token:
			detail := fmt.Sprintf("token %s does not hold %s: %s holds it with token %s", token, name, holderOf(ctx, l, who), l.Token)
			return node.NewError(node.CodeNotHolder, nil, detail, "")
		case a.json:
			return a.writeJSON(l)
		case !a.quiet:
			a.printf("%s holds %s with token %s\n", holderOf(ctx, l, who), name, token)
		}
		return nil
	})
}

// findHolder asks the leader for the holder of a lock that has the given token, or else for its oldest holder.
func findHolder(ctx context.Context, client *api.Client, name string, token api.Uint64) (api.Lock, error) {
	oldest, err := client.Lock(ctx, name, true)
	if err != nil || !oldest.Held || oldest.Token >= token {
		return oldest, err
	}
	all, err := client.Locks(ctx, true)
	for _, l := range all {
		if l.Name == name && l.Token == token {
			return l, nil
		}
	}
	return oldest, err
}

func (a *app) lockBreakCommand() *cobra.Command {
	return a.tokenCommand(&cobra.Command{
		Use:   "break NAME TOKEN",
		Short: "Take a lock from a holder that is stuck",
		Long: `Refuse all further renewals of the session that holds the lock NAME with TOKEN, which 'p2pnode lock ls' shows. The holder stops at
its next renewal and releases the lock. If it does not, the lock is freed when its TTL ends.`,
	}, func(ctx context.Context, client *api.Client, name string, token api.Uint64) error {
		l, err := client.BreakLock(ctx, name, token)
		switch {
		case err != nil:
			return err
		case a.json:
			return a.writeJSON(l)
		case a.quiet:
		case l.Token == token:
			a.printf("broke %s; it passes on within %s\n", name, ttlOf(l))
		default:
			a.printf("broke %s; it has been released\n", name)
		}
		return nil
	})
}
