package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/multiformats/go-multiaddr"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// statusPause is the refresh interval of status --watch.
const statusPause = 2 * time.Second

func (a *app) statusCommand() *cobra.Command {
	var watch, problems bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the node's status",
		Long: `Show a one-page summary of the node. The exit code is 0 even if there are warnings, and 3 if no node is running.

--verbose adds the gossip mesh, the digest and the stored entries of each topic, and the kernel that searches nonces.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			show := func(ctx context.Context, node *api.Client) error {
				ctx, cancel := a.deadline(ctx, requestTimeout) // --timeout bounds each request, not the watch
				defer cancel()
				status := node.StatusWithUserKeys
				if a.json || problems {
					status = node.Status
				}
				s, err := status(ctx)
				if err != nil {
					return err
				}
				return a.showStatus(s, problems)
			}
			client, err := a.client()
			if err != nil {
				return err
			}
			defer client.Close()
			if !watch {
				return show(c.Context(), client)
			}
			client = a.withReconnect(client)
			return a.repeat(c.Context(), statusPause, func() error { return client.Retry(c.Context(), show) })
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "refresh every 2s until interrupted")
	c.Flags().BoolVar(&problems, "problems", false, "show only the problems")
	return a.reconnectFlag(c)
}

// repeat calls show periodically until ctx is done. On a terminal it clears the screen before each call.
func (a *app) repeat(ctx context.Context, pause time.Duration, show func() error) error {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		if a.terminal() && !a.json {
			a.printf("\x1b[H\x1b[2J")
		}
		if err := show(); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func (a *app) showStatus(s api.Status, onlyProblems bool) error {
	switch {
	case a.json && onlyProblems:
		return a.writeJSON(struct {
			Schema   string        `json:"schema"`
			Problems []api.Problem `json:"problems"`
		}{s.Schema, orEmpty(s.Problems)})
	case a.json:
		return a.writeJSON(s)
	case onlyProblems:
		if len(s.Problems) == 0 {
			a.note("no problems")
		}
		return a.showProblems(s.Problems)
	}
	a.printf("%s  %s   up %s   %s   network %s (%s)\n\n", cell(s.Node.Name, 64), shortID(s.Node.ID),
		span(seconds(s.Node.UptimeSeconds)), plain(s.Node.Version), plain(s.Network.Name), plain(s.Network.Mode))
	line := func(name, format string, args ...any) { a.printf("%-13s  %s\n", name, fmt.Sprintf(format, args...)) }
	line("who can join", "%s", whoCanJoin(node.Mode(s.Network.Mode), s.Network.OpenMembers))
	switch s.Node.Role {
	case "":
	case string(gossipstate.RoleReader):
		line("role", "reader of published topics, not a member")
	default:
		line("role", "%s", plain(s.Node.Role))
	}
	switch {
	case s.Node.Role == string(gossipstate.RoleReader): // a reader gets no member list
	case s.Members == (api.MemberCount{}):
		line("members", "none yet: this node has not published its own state")
	default:
		line("members", "%s", memberCount(s.Members))
	}
	if len(s.Network.Trust) > 0 {
		line("authorities", "%s", trust(s.Network.Trust, s.Members.Alive))
	}
	if s.Bootstrap.Wanted > 0 {
		line("bootstrap", "%d of %d connected", s.Bootstrap.Connected, s.Bootstrap.Wanted)
	}
	if a.verbose {
		line("gossip", "%s, %s, %s", count(s.Peers, "peer"), count(s.Gossip.MeshPeers, "mesh link"), count(s.Gossip.Topics, "topic"))
	} else {
		line("peers", "%d connected", s.Peers)
	}
	for _, t := range s.Topics {
		if t.Topic != wire.Members {
			line("pubsub topic", "%s", plain(t.GossipTopic))
		}
	}
	for _, addr := range subscriberAddrs(s.Addrs) {
		line("address", "%s", plain(addr.String()))
	}
	for _, t := range s.Topics {
		if a.verbose || t.Topic != wire.Members {
			line("state "+plain(t.Topic), "%s", a.topicSummary(t))
		}
	}
	line("memory", "%s of %s (state.max_memory)", size(s.Memory.UsedBytes), size(s.Memory.LimitBytes))
	if s.ClockOffset != nil {
		line("clock", "%s relative to the median of the neighbours", offset(s.ClockOffset))
	}
	line("work", "%s", a.workSummary(s))
	for _, job := range s.Work {
		line("", "%s", jobLine(job))
		if w := job.Waiting; w != nil {
			line("", "  waiting: %s", plain(w.Detail))
			line("", "  fix: %s", plain(w.Hint))
		}
	}
	if len(s.Problems) == 0 {
		return nil
	}
	a.printf("\nproblems\n")
	return a.showProblems(s.Problems)
}

func (a *app) topicSummary(t api.TopicStatus) string {
	var parts []string
	if t.UserKeys != nil {
		parts = append(parts, count(*t.UserKeys, "key"))
	}
	if a.verbose || t.UserKeys == nil { // a node of release 0.9 counts only these
		parts = append(parts, fmt.Sprintf("%d stored", t.Keys))
	}
	if a.verbose {
		parts = append(parts, count(t.Tombstones, "tombstone"), size(t.Bytes), "digest "+shortHash(t.Digest))
	}
	return strings.Join(append(parts, fmt.Sprintf("agrees with %d of %s", t.Agree, count(t.Of, "neighbour"))), ", ")
}

// subscriberAddrs returns the most widely reachable of addrs for each transport, since a client may support only one of them.
func subscriberAddrs(addrs []string) (best []multiaddr.Multiaddr) {
	var tcp, udp []multiaddr.Multiaddr
	for _, text := range addrs {
		addr, err := multiaddr.NewMultiaddr(text)
		if err != nil {
			continue
		}
		if _, err := addr.ValueForProtocol(multiaddr.P_TCP); err == nil {
			tcp = append(tcp, addr)
		} else {
			udp = append(udp, addr)
		}
	}
	for _, transport := range []string{"", "ws", "webtransport", "webrtc-direct"} {
		best = append(best, shareableOver(transport, tcp), shareableOver(transport, udp))
	}
	return slices.DeleteFunc(best, func(addr multiaddr.Multiaddr) bool { return addr == nil })
}

// problemWidth is the maximum width of a problem whose hint is printed on the same line, so that both fit in most
// terminals.
const problemWidth = 72

// showProblems prints each problem with its hint in an aligned column, or on the next line if the problem is too long.
func (a *app) showProblems(problems []api.Problem) error {
	width := 0
	for _, p := range problems {
		if n := utf8.RuneCountInString(plain(p.Detail)); n <= problemWidth {
			width = max(width, n)
		}
	}
	for _, p := range problems {
		detail := plain(p.Detail)
		switch n := utf8.RuneCountInString(detail); {
		case p.Hint == "":
			a.printf("  %-5s %s\n", p.Level, detail)
		case n <= problemWidth:
			a.printf("  %-5s %s%s     %s\n", p.Level, detail, strings.Repeat(" ", width-n), plain(p.Hint))
		default:
			a.printf("  %-5s %s\n        %s\n", p.Level, detail, plain(p.Hint))
		}
	}
	return nil
}

// trust formats, for each authority, how many live members have it in their configuration.
func trust(all []api.Trust, alive int) string {
	parts := make([]string, len(all))
	for i, t := range all {
		parts[i] = fmt.Sprintf("%s named by %d of %d", shortID(t.Authority), t.Members, alive)
	}
	return strings.Join(parts, ", ")
}

// whoCanJoin explains a mode. open are the peer IDs of the members through which anyone can join.
func whoCanJoin(mode node.Mode, open []string) string {
	const maxNamed = 3
	switch mode {
	case node.ModePrivate:
		return "only the members on the access list"
	case node.ModeOpen:
		if len(open) == 0 {
			return "anyone who got the secret while a member was open; 'p2pnode access new-secret' ends that"
		}
		var names []string
		for _, id := range open[:min(len(open), maxNamed)] {
			names = append(names, shortID(id))
		}
		if more := len(open) - maxNamed; more > 0 {
			names = append(names, fmt.Sprintf("%d more", more))
		}
		return "anyone, through " + strings.Join(names, ", ")
	}
	return "only peers with an address from 'p2pnode id --addrs', or with a grant"
}

// memberCount formats the number of members in each status. It omits zero counts, except that of alive members.
func memberCount(m api.MemberCount) string {
	parts := []string{fmt.Sprintf("%d alive", m.Alive)}
	for _, p := range []struct {
		n    int
		word string
	}{{m.Suspect, "suspect"}, {m.Dead, "dead"}, {m.Left, "left"}, {m.Absent, "absent"}} {
		if p.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", p.n, p.word))
		}
	}
	return strings.Join(parts, ", ")
}

func (a *app) workSummary(s api.Status) string {
	here := "local worker disabled"
	if s.Worker.Enabled {
		here = "local worker enabled"
		if s.Worker.Rate > 0 {
			here = rate(s.Worker.Rate) + " on this node"
		}
	}
	if a.verbose && s.Worker.Kernel != "" {
		here += ", kernel " + plain(s.Worker.Kernel)
	}
	return fmt.Sprintf("%d running, %d done, %d cancelled; %s", s.Worker.Running, s.Worker.Done, s.Worker.Canceled, here)
}

func jobLine(j api.JobSummary) string {
	parts := []string{cell(firstOf(j.Name, j.ID), 32), share(uint64(j.Done), uint64(j.Total))}
	if r := networkRate(j); r > 0 {
		parts = append(parts, rate(r))
	}
	if j.ETASeconds != nil {
		parts = append(parts, "ETA "+span(seconds(*j.ETASeconds)))
	}
	return strings.Join(parts, "  ")
}

// networkRate returns the combined rate of all workers in nonces per second, or this node's rate if that is unknown.
func networkRate(j api.JobSummary) float64 {
	if j.NetworkRate != nil {
		return *j.NetworkRate
	}
	return j.Rate
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// tags formats t as sorted name=value pairs.
func tags(t map[string]string) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(t)) {
		pair := name
		if t[name] != "" {
			pair += "=" + t[name]
		}
		pairs = append(pairs, pair)
	}
	return cell(strings.Join(pairs, ","), 40)
}
