package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

// voterChangeTimeout leaves a new voter time to copy a full log over a slow link.
const voterChangeTimeout = 5 * time.Minute

func (a *app) consensusCommand() *cobra.Command {
	return parent("consensus", "Show and operate the voter group behind locks and total order",
		a.consensusStatusCommand(), a.consensusAddCommand(), a.consensusRemoveCommand(), a.consensusResetCommand(), a.consensusRecoverCommand())
}

func (a *app) consensusStatusCommand() *cobra.Command {
	var full bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the voters, their leader, and what is missing",
		Long: `Show this node's view of the voter group. With --quiet, print only its state: founding, ready, no-leader, replaced,
rolled-back or voters-unknown.

To found a group, put the peer IDs of 3 or 5 nodes into the config.toml of every node, and start all of those:

  [consensus]
  voters = ["12D3KooW...", "12D3KooW...", "12D3KooW..."]

'p2pnode testnet up -n 5 --voters 3' does that on this machine.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				s, err := node.Consensus(ctx)
				if err != nil {
					return err
				}
				return a.showConsensus(s, full)
			})
		},
	}
	c.Flags().BoolVar(&full, "full", false, "show full peer IDs")
	return c
}

// consensusStates explains the states that need it.
var consensusStates = map[string]string{
	consensus.StateFounding:      "founding needs all configured voters",
	consensus.StateNoLeader:      "an election is under way, or a majority is missing",
	consensus.StateReplaced:      "the voters run another group; 'p2pnode consensus reset' accepts it",
	consensus.StateRolledBack:    "the log has gone back; run 'p2pnode consensus recover' on the voter with the highest index",
	consensus.StateVotersUnknown: "list the present voters in consensus.voters",
}

func (a *app) showConsensus(s api.ConsensusStatus, full bool) error {
	switch {
	case a.json:
		return a.writeJSON(s)
	case a.quiet:
		a.printf("%s\n", s.State)
		return nil
	}
	state, role := s.State, s.Role
	if why := consensusStates[s.State]; why != "" {
		state += ": " + why
	}
	if s.Failure != "" {
		role += ": " + plain(s.Failure)
	} else if s.Index > 0 {
		role += fmt.Sprintf(", at index %d; log entries: %s", s.Index, group(uint64(s.Entries)))
	}
	a.printf("state      %s\n", state)
	if s.Group != "" {
		a.printf("group      %s, term %d\n", s.Group, s.Term)
	}
	if s.Predecessor != "" {
		a.printf("recovered  from %s\n", s.Predecessor)
	}
	a.printf("this node  %s\n\n", role)
	t := a.table("VOTER", "NAME", "ROLE", "STATUS", "PROBLEM")
	slices.SortStableFunc(s.Voters, func(x, y api.ConsensusVoter) int { return cmp.Compare(x.Name, y.Name) })
	for _, v := range s.Voters {
		t.row(a.id(v.ID, full), cell(firstOf(v.Name, none), 24), v.Role, a.status(firstOf(v.Status, none)), firstOf(v.Problem, none))
	}
	if err := t.write(); err != nil {
		return err
	}
	if s.ListDiffers {
		a.warn("consensus.voters is not the list of the present voters", "update it before the listed nodes are all gone; --full shows the IDs")
	}
	return nil
}

// operateGroup runs one operation on the group, and prints done or the resulting status.
func (a *app) operateGroup(ctx context.Context, done string, act func(*api.Client, context.Context) (api.ConsensusStatus, error)) error {
	return a.talk(ctx, voterChangeTimeout, func(ctx context.Context, node *api.Client) error {
		s, err := act(node, ctx)
		switch {
		case err != nil:
			return err
		case a.json:
			return a.writeJSON(s)
		case !a.quiet:
			a.printf("%s\n", done)
		}
		return nil
	})
}

func (a *app) consensusAddCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "add PEER",
		Short: "Make a node a voter",
		Long: `Make a node a voter. It first copies the log as a learner; the command returns once it votes. Run the command on a voter.

PEER must be running, and its consensus.voters must list both itself and the present voters. A voter that has lost its disk
needs no command: it is taken back automatically.`,
		Args: exactArgs("PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.operateGroup(c.Context(), plain(args[0])+" is a voter", func(node *api.Client, ctx context.Context) (api.ConsensusStatus, error) {
				return node.AddVoter(ctx, args[0])
			})
		},
	}
}

func (a *app) consensusRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "remove PEER",
		Short: "Remove a voter",
		Long: `Remove a voter, running or not. Run the command on a voter. It is refused if the connected voters would no longer be a majority.

Voters are never removed automatically. To replace a dead one, remove it first and then add its replacement.`,
		Args: exactArgs("PEER"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.operateGroup(c.Context(), plain(args[0])+" is no longer a voter", func(node *api.Client, ctx context.Context) (api.ConsensusStatus, error) {
				return node.RemoveVoter(ctx, args[0])
			})
		},
	}
}

// confirmedGroupCommand completes c as a command that asks question before it acts.
func (a *app) confirmedGroupCommand(c *cobra.Command, question, done string, act func(*api.Client, context.Context) (api.ConsensusStatus, error)) *cobra.Command {
	var yes bool
	c.Args = exactArgs()
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !yes {
			if err := a.confirm(question); err != nil {
				return err
			}
		}
		return a.operateGroup(c.Context(), done, act)
	}
	yesFlag(c, &yes)
	return c
}

func (a *app) consensusResetCommand() *cobra.Command {
	return a.confirmedGroupCommand(&cobra.Command{
		Use:   "reset",
		Short: "Discard this node's consensus log and the group that it knows",
		Long: `Discard this node's consensus log and the group that it knows. Use it when founding is stuck, when consensus.db is damaged, and to
accept a group that has replaced the known one.

On a voter this is like the loss of its disk: it rejoins if the others still have a majority. Resetting a majority of the
voters loses the group.`,
	}, "Discard this node's consensus log?", "the consensus state of this node is discarded", (*api.Client).ResetConsensus)
}

func (a *app) consensusRecoverCommand() *cobra.Command {
	return a.confirmedGroupCommand(&cobra.Command{
		Use:   "recover",
		Short: "Found a new group from this voter's log, after a majority is lost",
		Long: `Found a successor group from this voter's log, with this node as its only voter. Run it on ONE survivor, the one with the
highest index in 'p2pnode consensus status', and only if the lost voters will not return with their logs: otherwise two groups
can grant the same lock. The command also works on a voter whose disk is old, and in the state rolled-back.

Records that this voter had not received are lost, even acknowledged ones. All sessions end, and no lock is granted for 60 s.
Afterwards, restore the other voters with 'p2pnode consensus add'.`,
	}, "Is the old majority gone for good?", "this node is the only voter of a new group; add others with 'p2pnode consensus add'", (*api.Client).RecoverConsensus)
}
