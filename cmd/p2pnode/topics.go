package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/api"
)

// maxHoldersNamed is how many holders of a topic the table names.
const maxHoldersNamed = 5

func (a *app) topicsCommand() *cobra.Command {
	list := func(c *cobra.Command, _ []string) error {
		return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
			topics, err := node.Topics(ctx)
			if err != nil {
				return err
			}
			return a.showTopicList(topics)
		})
	}
	c := &cobra.Command{
		Use:   "topics",
		Short: "List, join and leave topics",
		Long: `A topic is a separate set of keys, events, rings, gauges and jobs. Only the nodes that have joined it, its holders, replicate it.

Changes take effect immediately and survive restarts. They override network.topics and 'run --topic'.`,
		Example: `  p2pnode topics join logs
  p2pnode state set level debug --topic logs
  p2pnode topics ls`,
		Args: knownSubcommand,
		RunE: list,
	}
	c.AddCommand(&cobra.Command{
		Use:   "ls",
		Short: "List the network's topics and their holders",
		Long:  "List the topics of this node and of all other members. With --quiet, print only the names of those that this node is on.",
		Args:  exactArgs(),
		RunE:  list,
	}, &cobra.Command{
		Use:   "join TOPIC",
		Short: "Start to replicate a topic",
		Long: `Join a topic, and keep all others. The command waits up to 5 s for the topic's state from another holder. A name is 1 to 32
characters of a-z, 0-9 and -. A node can be on 16 topics.`,
		Args: exactArgs("TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeTopic(c.Context(), args[0], func(ctx context.Context, node *api.Client) (api.Topics, error) {
				return node.JoinTopic(ctx, args[0])
			})
		},
	}, a.topicsLeaveCommand())
	return c
}

func (a *app) topicsLeaveCommand() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "leave TOPIC",
		Short: "Stop replicating a topic",
		Long: `Hand a topic's state over to another holder, and then drop it from this node. The keys that this node wrote remain on the topic.

If no other holder confirms that it has the state, the node stays on the topic and the exit code is 8. With --force it leaves anyway,
and keeps the state on its disk until it joins again. The default topic and consensus.topic cannot be left.`,
		Args: exactArgs("TOPIC"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.changeTopic(c.Context(), args[0], func(ctx context.Context, node *api.Client) (api.Topics, error) {
				return node.LeaveTopic(ctx, args[0], force)
			})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "leave even as the last holder, or without the handoff of a ring")
	return c
}

// changeTopic applies change, and reports the result.
func (a *app) changeTopic(ctx context.Context, name string, change func(context.Context, *api.Client) (api.Topics, error)) error {
	if wire.CheckName("topic", name) != nil {
		return usageError("topic %.80q: must be 1 to 32 characters of a-z, 0-9 and -", name)
	}
	return a.ask(ctx, func(ctx context.Context, node *api.Client) error {
		topics, err := change(ctx, node)
		switch {
		case err != nil:
			return err
		case a.json:
			return a.showTopicList(topics)
		case a.quiet:
			return nil
		}
		i := slices.IndexFunc(topics.Topics, func(t api.TopicInfo) bool { return t.Topic == name && t.Joined })
		if i < 0 {
			a.printf("left %s\n", name)
		} else {
			a.printf("joined %s, which now has %s\n", name, count(countLiveHolders(topics.Topics[i].Holders), "live holder"))
			a.warnOf(topics.Topics[i].Warning)
		}
		return nil
	})
}

func (a *app) showTopicList(topics api.Topics) error {
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string `json:"schema"`
			api.Topics
		}{"p2pnode.topics/v1", topics})
	case a.quiet:
		for _, topic := range topics.Topics {
			if topic.Joined {
				a.printf("%s\n", plain(topic.Topic))
			}
		}
		return nil
	}
	t := a.table("TOPIC", "JOINED", "LIVE", "HOLDERS")
	for _, topic := range topics.Topics {
		t.row(plain(topic.Topic), joinedText(topic), fmt.Sprint(countLiveHolders(topic.Holders)), holderNames(topic.Holders))
	}
	return t.write()
}

func joinedText(t api.TopicInfo) string {
	switch {
	case t.Warning != nil:
		return "yes (" + plain(t.Contact) + ")"
	case t.Default:
		return "yes (default)"
	case t.Joined && t.Configured:
		return "yes"
	case t.Joined:
		return "yes (at run time)"
	case t.Configured:
		return "no (left at run time)"
	}
	return "no"
}

func countLiveHolders(holders []api.TopicHolder) (n int) {
	for _, h := range holders {
		if h.Status == "alive" {
			n++
		}
	}
	return n
}

func holderNames(holders []api.TopicHolder) string {
	var names []string
	for _, h := range holders {
		name := plain(firstOf(h.Name, h.ID))
		if h.Status != "alive" {
			name += " (" + plain(h.Status) + ")"
		}
		names = append(names, name)
	}
	slices.Sort(names)
	if more := len(names) - maxHoldersNamed; more > 0 {
		names = append(names[:maxHoldersNamed], fmt.Sprintf("and %d more", more))
	}
	return firstOf(strings.Join(names, ", "), none)
}
