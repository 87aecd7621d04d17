// This file holds the ring commands that only read: get, status and watch.

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func replicasFlag(c *cobra.Command, replicas *int) {
	c.Flags().IntVarP(replicas, "replicas", "r", 3, "number of members that hold each key, 1 to 16")
}

func (a *app) ringGetCommand() *cobra.Command {
	var replicas int
	c := &cobra.Command{
		Use:   "get NAME KEY",
		Short: "Show the members that are responsible for a key",
		Long: `Show the members of the ring NAME that are responsible for KEY, in order of preference. Any node can answer, whether or not it
is a member. With --quiet, print only the IDs of the members to read from.`,
		Example: `  p2pnode ring get cache user/42
  p2pnode ring get cache user/42 -r 1 -q`,
		Args: ringArgs(2, "NAME", "KEY"),
		RunE: func(c *cobra.Command, args []string) error {
			if args[1] == "" {
				return usageError("KEY is empty")
			}
			return a.ask(c.Context(), func(ctx context.Context, client *api.Client) error {
				p, err := client.LookupRing(ctx, args[0], args[1], replicas)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(p)
				case a.quiet:
					for _, id := range p.Serving {
						a.printf("%s\n", id)
					}
					return nil
				}
				return a.showPlacement(ctx, p, &names{node: client})
			})
		},
	}
	replicasFlag(c, &replicas)
	return c
}

func (a *app) showPlacement(ctx context.Context, p api.RingPlacement, who *names) error {
	t := a.table("MEMBER", "ID", "ROLE", "USE FOR")
	for _, id := range p.Writers {
		role, use := "owner", "reads, writes"
		if !slices.Contains(p.Serving, id) {
			role, use = "handoff", "writes"
		} else if !slices.Contains(p.Owners, id) {
			role = "substitute"
		}
		t.row(who.of(ctx, id), shortID(id), role, use)
	}
	for _, id := range p.Owners {
		if !slices.Contains(p.Writers, id) {
			t.row(who.of(ctx, id), shortID(id), "owner (down)", none)
		}
	}
	if err := t.write(); err != nil {
		return err
	}
	a.note("partition %d", p.Partition)
	if len(p.Serving) == 0 {
		a.warn("no member serves this key", "all members of the ring are down or still joining")
	}
	return nil
}

func (a *app) ringStatusCommand() *cobra.Command {
	var replicas int
	var all bool
	c := &cobra.Command{
		Use:   "status [NAME]",
		Short: "Show a ring's members, or list the rings",
		Long: `Show the members of the ring NAME, and the share of all keys that each one holds. Without NAME, list the rings.

Nodes that show the same fingerprint place every key identically. With --quiet, print only the fingerprint.`,
		Example: `  p2pnode ring status
  p2pnode ring status cache --all`,
		Args: ringArgs(0, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if all && len(args) == 0 {
				return usageError("--all needs the NAME of a ring")
			}
			return a.ask(c.Context(), func(ctx context.Context, client *api.Client) error {
				if len(args) == 0 {
					return a.listRings(ctx, client)
				}
				r, err := client.Ring(ctx, args[0], replicas, all)
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(r)
				case a.quiet:
					a.printf("%s\n", r.Fingerprint)
					return nil
				}
				if err := a.showRing(ctx, r, &names{node: client}); err != nil || !all {
					return err
				}
				return a.showRingViews(r.Views)
			})
		},
	}
	replicasFlag(c, &replicas)
	c.Flags().BoolVar(&all, "all", false, "also ask every live holder of the topic for its fingerprint, and compare them")
	return c
}

func (a *app) ringLsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "ls",
		Short: "List the rings",
		Args:  exactArgs(),
		RunE:  func(c *cobra.Command, _ []string) error { return a.ask(c.Context(), a.listRings) },
	}
}

func (a *app) listRings(ctx context.Context, client *api.Client) error {
	rings, err := client.Rings(ctx)
	switch {
	case err != nil:
		return err
	case a.json:
		return a.writeJSON(struct {
			Schema string            `json:"schema"`
			Rings  []api.RingSummary `json:"rings"`
		}{"p2pnode.rings/v1", orEmpty(rings)})
	case a.quiet:
		for _, r := range rings {
			a.printf("%s\n", plain(r.Name))
		}
		return nil
	case len(rings) == 0:
		a.note("no rings; create one with '%s'", a.next("ring", "join", "NAME"))
		return nil
	}
	t := a.table("RING", "MEMBERS", "THIS NODE", "FINGERPRINT")
	for _, r := range rings {
		self := none
		if r.Self != nil {
			self = r.Self.State
		}
		t.row(plain(r.Name), r.Size, self, r.Fingerprint)
	}
	return t.write()
}

func (a *app) showRing(ctx context.Context, r api.RingStatus, who *names) error {
	a.printf("ring %s: %s, %s, fingerprint %s\n", r.Name, count(r.Size, "member"), count(r.Replicas, "replica"), r.Fingerprint)
	slices.SortStableFunc(r.Members, func(x, y api.RingShare) int {
		return cmp.Or(cmp.Compare(x.Zone, y.Zone), cmp.Compare(who.of(ctx, x.ID), who.of(ctx, y.ID)))
	})
	t := a.table("MEMBER", "ID", "ZONE", "WEIGHT", "HEALTH", "STATE", "KEYS", "")
	for _, m := range r.Members {
		note := ""
		if !m.Settled {
			note = "waiting until all nodes have seen this state"
		} else if len(m.WaitingFor) > 0 {
			note = "waiting for " + nameList(ctx, who, m.WaitingFor)
		}
		t.row(who.of(ctx, m.ID), shortID(m.ID), cell(m.Zone, 20), m.Weight, a.status(m.Health), m.State, share(uint64(m.Partitions), uint64(r.Partitions)), note)
	}
	return t.write()
}

func (a *app) showRingViews(views []api.RingView) error {
	a.printf("\n")
	t, agree := a.table("NODE", "ID", "FINGERPRINT", ""), 0
	for _, v := range views {
		note := plain(v.Error)
		if v.Agrees {
			agree++
		} else if note == "" {
			note = "differs"
		}
		t.row(cell(v.Name, 20), shortID(v.ID), cell(v.Fingerprint, 32), note)
	}
	if err := t.write(); err != nil {
		return err
	}
	a.printf("%d of %d agree\n", agree, len(views))
	return nil
}

func (a *app) ringWatchCommand() *cobra.Command {
	var replicas int
	c := &cobra.Command{
		Use:   "watch NAME",
		Short: "Print the partitions that this node gains and loses",
		Long: `Print a line for every change of the ring NAME until interrupted: its fingerprint, how many partitions this node gains and loses,
and the members to copy them from. The first line has all partitions that the node needs. --json lists the partitions.

A ring has 16,384 partitions. The partition of a key is the first 14 bits of its SHA-256.`,
		Example: `  p2pnode ring watch store --json`,
		Args:    ringArgs(1, "NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.watching(c.Context(), func(ctx context.Context, client *api.Client) error {
				who := &names{node: client}
				for change, err := range client.WatchRing(ctx, args[0], replicas) {
					if err != nil {
						return err
					}
					if err := a.showRingChange(ctx, change, who); err != nil {
						return err
					}
				}
				return ended(ctx)
			})
		},
	}
	replicasFlag(c, &replicas)
	return a.reconnectFlag(c)
}

func (a *app) showRingChange(ctx context.Context, c api.RingChange, who *names) error {
	if a.json {
		return a.writeJSON(c)
	}
	line := fmt.Sprintf("%s  %s  gained %d, lost %d", time.Now().Format(time.TimeOnly), c.Fingerprint, len(c.Gained), len(c.Lost))
	separator := "; copy from "
	for _, s := range c.Sources {
		line += fmt.Sprintf("%s%s (%d)", separator, who.of(ctx, s.ID), len(s.Partitions))
		separator = ", "
	}
	if !c.Member {
		line += "; this node is not a member, or not all nodes have seen it join"
	}
	_, err := fmt.Fprintln(a.out, line)
	return err
}
