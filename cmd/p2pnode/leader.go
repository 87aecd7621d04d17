package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// consensusTimeout is the default time limit of a request to the voters. It is longer than the node's own attempts, so that the error
// is the node's, which names the unreachable voters.
const consensusTimeout = 40 * time.Second

// leaderPoll is how often leader --watch asks the node for the leader of the voters.
const leaderPoll = 100 * time.Millisecond

func (a *app) leaderCommand() *cobra.Command {
	var watch, consistent bool
	c := &cobra.Command{
		Use:   "leader [NAME]",
		Short: "Show the holder of a lock, or the leader of the voters",
		Long: `Show the node that holds the lock NAME, with its fencing token and its value. To stand for election, use
'p2pnode lock run NAME --value VALUE'. The exit code is 4 if the lock is free. --quiet prints only the value, or the holder's peer ID
if there is none.

Without NAME, show the leader of the voters.

The answer comes from gossip and may be out of date. --consistent asks the leader of the voters, which needs a majority of them.`,
		Example: `  p2pnode leader
  p2pnode leader scheduler --quiet
  p2pnode leader scheduler --watch --json`,
		Args: argsBetween(0, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			limit := consensusTimeout
			switch {
			case watch && consistent:
				return usageError("--watch cannot be combined with --consistent")
			case len(args) == 1 && args[0] == "":
				return usageError("NAME is empty")
			case watch:
				limit = 0
			}
			return a.talk(c.Context(), limit, func(ctx context.Context, client *api.Client) error {
				switch client = a.withReconnect(client); {
				case len(args) == 1 && watch:
					return a.watchElected(ctx, client, args[0])
				case len(args) == 1:
					return a.elected(ctx, client, args[0], consistent)
				case watch:
					return a.watchRaftLeader(ctx, client)
				}
				return a.raftLeader(ctx, client, consistent)
			})
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "print every change until interrupted")
	c.Flags().BoolVar(&consistent, "consistent", false, consistentHelp)
	return a.reconnectFlag(c)
}

func (a *app) elected(ctx context.Context, client *api.Client, name string, consistent bool) error {
	l, err := client.Lock(ctx, name, consistent)
	if err == nil && !l.Held {
		err = node.NewError(node.CodeNotFound, nil, "no node holds "+name, "take it with: "+a.next("lock", "run", name)+" -- COMMAND")
	}
	if err != nil {
		return err
	}
	return a.showElected(ctx, l, &names{node: client})
}

func (a *app) watchElected(ctx context.Context, client *api.Client, name string) error {
	who := &names{node: client}
	for l, err := range client.WatchLocks(ctx, name) {
		if err == nil {
			err = a.showElected(ctx, l, who)
		}
		if err != nil {
			return err
		}
	}
	return ended(ctx)
}

func (a *app) showElected(ctx context.Context, l api.Lock, who *names) error {
	switch value := lockValue(l); {
	case a.json:
		return a.writeJSON(l)
	case a.quiet:
		a.printf("%s\n", firstOf(value, l.Holder))
	case !l.Held:
		a.printf("no node holds %s\n", l.Name)
	case value == "":
		a.printf("%s holds %s with token %s\n", holderOf(ctx, l, who), l.Name, l.Token)
	default:
		a.printf("%s holds %s with token %s: %s\n", holderOf(ctx, l, who), l.Name, l.Token, value)
	}
	return nil
}

// leaderLine is the leader of the voters as --json writes it.
type leaderLine struct {
	Leader string     `json:"leader"` // "" if none is known
	Name   string     `json:"name,omitempty"`
	Term   api.Uint64 `json:"term"`
}

func knownLeader(ctx context.Context, client *api.Client) (leaderLine, error) {
	s, err := client.Consensus(ctx)
	line := leaderLine{Leader: s.Leader, Term: s.Term}
	for _, v := range s.Voters {
		if v.ID == s.Leader {
			line.Name = v.Name
		}
	}
	return line, err
}

// raftLeader waits through an election. Without a majority, the consistent read fails with the error that names the missing voters.
func (a *app) raftLeader(ctx context.Context, client *api.Client, consistent bool) error {
	for {
		if consistent {
			if _, err := client.Locks(ctx, true); err != nil {
				return err
			}
		}
		line, err := knownLeader(ctx, client)
		if err != nil {
			return err
		}
		if line.Leader != "" {
			return a.showRaftLeader(line)
		}
		if consistent = true; !pause(ctx, leaderPoll) {
			return ctx.Err()
		}
	}
}

func (a *app) watchRaftLeader(ctx context.Context, client *api.Client) error {
	for last := (*leaderLine)(nil); ; {
		var line leaderLine
		err := client.Retry(ctx, func(ctx context.Context, client *api.Client) (err error) {
			line, err = knownLeader(ctx, client)
			return err
		})
		if err == nil && (last == nil || line.Leader != last.Leader || line.Leader != "" && line.Term != last.Term) {
			last, err = &line, a.showRaftLeader(line)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		if !pause(ctx, leaderPoll) {
			return ended(ctx)
		}
	}
}

func (a *app) showRaftLeader(line leaderLine) error {
	switch {
	case a.json:
		return a.writeJSON(line)
	case a.quiet:
		a.printf("%s\n", line.Leader)
	case line.Leader == "":
		a.printf("the voters have no leader\n")
	default:
		a.printf("%s leads the voters in term %d\n", firstOf(cell(line.Name, 20), shortID(line.Leader)), line.Term)
	}
	return nil
}

// pause waits for d and reports whether ctx is still live.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
