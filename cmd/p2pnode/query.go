package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/query"
)

func (a *app) queryCommand() *cobra.Command {
	var o api.QueryOptions
	var file string
	c := &cobra.Command{
		Use:   "query NAME [PAYLOAD|-]",
		Short: "Ask the live members and print their answers",
		Long: `Send a query to every live member, including this node, and print each one's answer or the reason why there is none. Every
node answers the query ping; other names need a [[handler]] in the member's configuration. Use - to read the payload from standard
input. The payload and each answer can be up to 16 KiB.

The command ends as soon as every target has an outcome, or after --timeout (default 15s, at most 5m). With --quiet it prints only
the answers. The exit code is 5 if some target gave no answer, and 4 if no member matches.`,
		Example: `  p2pnode query ping
  p2pnode query load --tag role=web
  p2pnode query restart nginx --peer web1 --timeout 1m`,
		Args: argsBetween(1, "NAME", "PAYLOAD"),
		RunE: func(c *cobra.Command, args []string) error {
			if file != "" && len(args) > 1 {
				return usageError("PAYLOAD and --file are mutually exclusive")
			}
			payload, err := a.readInput(c.Context(), firstOf(args[1:]...), file, "payload", query.MaxPayload, "store the data in a key, and send the key's name")
			if err != nil {
				return err
			}
			if slices.Contains(o.Peers, "") {
				return usageError("--peer must not be empty")
			}
			client, err := a.client()
			if err != nil {
				return err
			}
			defer client.Close()
			// The node applies the timeout, so that it can still report the targets that have not answered.
			o.Timeout = cmp.Or(a.timeout.d, query.DefaultTimeout)
			ctx, cancel := context.WithTimeout(c.Context(), o.Timeout+requestTimeout)
			defer cancel()
			o.Peers = splitPeers(ctx, client, o.Peers)
			return a.query(ctx, client, args[0], payload, o)
		},
	}
	o.Tags = addTagFlag(c, &o.HasTags, "ask only members with this tag")
	c.Flags().StringArrayVar(&o.Peers, "peer", nil, "ask only the member `PEER`, whatever its status (repeatable)")
	c.Flags().Var((*nonEmpty)(&file), "file", "read the payload from this file")
	return c
}

// splitPeers splits the values of --peer that are lists. A name may contain a comma, so a value that names a member stays whole.
func splitPeers(ctx context.Context, client *api.Client, values []string) (peers []string) {
	for _, value := range values {
		items := input.List(value)
		if strings.Contains(value, ",") {
			if _, err := client.Member(ctx, value); err == nil {
				items = []string{value}
			}
		}
		peers = append(peers, items...)
	}
	return peers
}

func (a *app) query(ctx context.Context, c *api.Client, name string, payload []byte, o api.QueryOptions) error {
	var sum api.QuerySummary
	for answer, err := range c.Query(ctx, name, payload, o) {
		if err != nil {
			return err
		}
		sum.Add(answer)
		if err := a.showAnswer(answer); err != nil {
			return err
		}
	}
	if sum.Targets == 0 {
		return node.NewError(node.CodeUnknownMember, nil, "no target has the tags "+plain(strings.Join(append(config.TagPairs(o.Tags), o.HasTags...), " ")), a.next("members"))
	}
	if sum.Answered == sum.Targets {
		a.note("%d of %s answered in %s", sum.Answered, count(sum.Targets, "member"), short(seconds(sum.Seconds)))
		return nil
	}
	var reasons []string
	for _, reason := range slices.Sorted(maps.Keys(sum.Reasons)) {
		reasons = append(reasons, fmt.Sprintf("%d %s", sum.Reasons[reason], plain(reason)))
	}
	hint := ""
	if sum.Reasons[string(query.NoResponder)] > 0 {
		hint = fmt.Sprintf("a member answers if its config.toml has a [[handler]] with on = \"query:%s\"; select members with --tag", name)
	}
	detail := fmt.Sprintf("%d of %s answered (%s)", sum.Answered, count(sum.Targets, "member"), strings.Join(reasons, ", "))
	return node.NewError(node.CodeNotAnswered, nil, detail, hint)
}

// showAnswer prints one outcome. The lines of a longer answer are indented, so that they cannot pass for another member's.
func (a *app) showAnswer(answer api.QueryAnswer) error {
	who, text := called(answer.Name, answer.From), bytes.TrimSuffix(answer.Payload, []byte("\n"))
	lines := strings.Split(string(text), "\n")
	for i := range lines {
		lines[i] = plain(lines[i])
	}
	switch {
	case a.json:
		return a.writeJSON(answer)
	case a.quiet && answer.Reason != "":
	case a.quiet && isTerminal(a.out):
		a.printf("%s\n", strings.Join(lines, "\n"))
	case a.quiet:
		a.printf("%s\n", text)
	case answer.Reason != "":
		a.printf("%s  no answer (%s): %s\n", who, plain(answer.Reason), plain(answer.Detail))
	case len(text) == 0:
		a.printf("%s  (empty answer)\n", who)
	case len(lines) == 1:
		a.printf("%s  %s\n", who, lines[0])
	default:
		a.printf("%s\n    %s\n", who, strings.Join(lines, "\n    "))
	}
	return nil
}
