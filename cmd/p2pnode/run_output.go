package main

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logging"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// reportRun prints the progress of a running node: its banner, when it has joined, every change of a member's status, and that
// it is leaving. Finer detail goes to the log.
func (a *app) reportRun(ctx context.Context, n *node.Node, cfg node.Config, log *slog.Logger, began time.Time) {
	if !a.quiet {
		a.showBanner(n, &cfg, roleByLink(ctx, n, &cfg))
	}
	select {
	case <-ctx.Done():
	case <-n.Ready():
		var late sync.WaitGroup
		warn := a.warn
		if cfg.Log.Format == "json" {
			warn = func(detail, hint string) { log.Warn(notJoined, "detail", detail, "hint", hint) }
		} else if isTerminal(a.err) {
			warn = func(detail, hint string) { log.Warn(detail, "hint", a.forSameNode(hint)) }
		}
		if !a.showReady(ctx, n, began, warn) {
			late.Go(func() { a.showLateJoin(ctx, n, began, warn) })
		}
		if cfg.Log.Format == "json" {
			late.Go(func() { logTransitions(ctx, n, log) })
		}
		if cfg.Log.Format != "json" || a.json {
			a.showTransitions(ctx, n)
		}
		late.Wait()
	}
	<-ctx.Done()
	if !a.quiet && !a.json {
		a.printf("leaving… (press Ctrl-C again to stop immediately)\n")
	}
}

// roleByLink returns "reader" or "member" for a node that follows a link, and "" for any other.
func roleByLink(ctx context.Context, n *node.Node, cfg *node.Config) string {
	list, _ := n.Replica().Access(ctx) // Run reports why the node has stopped
	switch {
	case list.Role == gossipstate.RoleReader && len(n.Info().Authorities) == 0: // also by the link of an earlier start
		return "reader"
	case cfg.Network.Link == "":
		return ""
	case len(n.Info().Authorities) == 0, list.Role != "" && list.Role != gossipstate.RoleReader:
		return "member"
	}
	return "reader"
}

var roleTexts = map[string]string{
	"reader": "reader: it gets the topic of its link, and gives the network nothing",
	"member": "member: it shares its keys, name and addresses with the other members",
}

// startedLine is the --json line that describes a node at startup.
type startedLine struct {
	Type        string   `json:"type"` // started
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	Network     string   `json:"network"`
	Mode        string   `json:"mode"`
	Profile     string   `json:"profile"`
	Topics      []string `json:"topics"`
	Listen      []string `json:"listen"`
	Addrs       []string `json:"addrs"` // the advertised multiaddrs, without a secret
	Home        string   `json:"home"`
	NewIdentity bool     `json:"new_identity"`
	API         string   `json:"api"`
	DNS         string   `json:"dns,omitempty"`
	Consul      string   `json:"consul,omitempty"`
	Role        string   `json:"role,omitempty"` // with a link: reader or member
}

// showBanner shows the network's secret only on a terminal, because any other output may be a log.
func (a *app) showBanner(n *node.Node, cfg *node.Config, role string) {
	info := n.Info()
	var open []peer.ID // another member may turn out to be open too
	if cfg.Network.Open {
		open = append(open, info.ID)
	}
	mode := node.ModeOf(info.Authorities, open)
	addrs := make([]string, 0, len(info.Addrs))
	for _, m := range info.Addrs {
		addrs = append(addrs, m.String()+"/p2p/"+info.ID.String())
	}
	listen := make([]string, 0, len(info.Listen))
	for _, m := range info.Listen {
		listen = append(listen, m.String())
	}
	if a.json {
		_ = a.writeJSON(startedLine{ // a write error must not stop the node
			Type: "started", ID: info.ID.String(), Name: info.Name, Network: info.Network, Mode: string(mode), Profile: info.Profile,
			Topics: info.Topics, Listen: listen, Addrs: addrs, Home: info.Home, NewIdentity: info.NewKey, API: cfg.API.Listen,
			DNS: cfg.DNS.Listen, Consul: cfg.Consul.Listen, Role: role,
		})
		return
	}
	line := func(name, format string, args ...any) { a.printf("  %-10s  %s\n", name, fmt.Sprintf(format, args...)) }
	a.printf("%s\n", readVersion())
	line("node", "%s  %s", plain(info.Name), info.ID)
	line("network", "%s (%s)", info.Network, mode)
	if role != "reader" {
		line("admits", "%s", whoCanJoin(mode, []string{info.ID.String()}))
	}
	if role != "" {
		line("role", "%s", roleTexts[role])
	}
	line("listening", "%s", strings.Join(listen, "  "))
	if role != "reader" {
		a.showShareable(n, line)
	}
	made := ""
	if info.NewKey {
		made = " (new identity created)"
	}
	line("data", "%s%s", info.Home, made)
	line("api", "%s", cfg.API.Listen)
	if cfg.DNS.Listen != "" {
		line("dns", "%s (NAME.service.%s)", cfg.DNS.Listen, cfg.DNS.Domain)
	}
	if cfg.Consul.Listen != "" {
		line("consul", "%s", cfg.Consul.Listen)
	}
}

// showShareable prints the banner's lines that say what to give to another node, and to a web page.
func (a *app) showShareable(n *node.Node, line func(name, format string, args ...any)) {
	info := n.Info()
	if share := shareable(info.Addrs); share != nil {
		addr := share.String() + "/p2p/" + info.ID.String()
		switch whole := n.WithSecret(addr); {
		case len(info.Authorities) > 0:
			line("address", "%s (a new node needs an invite or a grant)", addr)
		case whole == addr, isTerminal(a.out):
			line("share this", "%s", whole)
		default:
			line("share this", "an address from: %s", a.next("id", "--addrs"))
		}
	}
	for _, transport := range []string{"ws", "webtransport", "webrtc-direct"} {
		share := shareableOver(transport, info.Addrs)
		if share == nil {
			continue
		}
		addr := share.String() + "/p2p/" + info.ID.String()
		if needsLink := n.WithSecret(addr) != addr || len(info.Authorities) > 0; needsLink {
			line("browsers", "give a page the link from: %s", a.next("link"))
			return
		}
		line("browsers", "%s", addr)
	}
}

// shareable returns the best address to give to other nodes. It prefers public to private to loopback addresses, and
// then QUIC to TCP. A public IPv6 address ranks as private, because home gateways usually block inbound connections to
// it.
func shareable(addrs []multiaddr.Multiaddr) multiaddr.Multiaddr { return shareableOver("", addrs) }

// shareableOver is shareable for one browser transport, or for the transports of nodes if transport is "".
func shareableOver(transport string, addrs []multiaddr.Multiaddr) multiaddr.Multiaddr {
	var best multiaddr.Multiaddr
	most := -1
	for _, m := range addrs {
		if addrrank.BrowserTransport(m) != transport {
			continue
		}
		score := 0
		if _, err := m.ValueForProtocol(multiaddr.P_IP4); err == nil && manet.IsPublicAddr(m) {
			score += 4
		}
		if !manet.IsIPLoopback(m) {
			score += 2
		}
		if _, err := m.ValueForProtocol(multiaddr.P_QUIC_V1); err == nil {
			score++
		}
		if score > most {
			best, most = m, score
		}
	}
	return best
}

// readyLine is the --json line that reports that a node is ready. It is written again if the node joins its network
// only later.
type readyLine struct {
	Type      string  `json:"type"` // ready or joined
	Bootstrap int     `json:"bootstrap_connected"`
	Wanted    int     `json:"bootstrap_wanted"`
	Members   int     `json:"members"`
	Seconds   float64 `json:"seconds"` // since the start
	Joined    bool    `json:"joined"`  // whether it has synced with a peer; false for the first node of a network

	Problem string `json:"problem,omitempty"` // the code of the problem that keeps it from joining
}

func newReadyLine(kind string, s node.Status, joined bool, began time.Time) readyLine {
	l := readyLine{kind, s.Bootstrap.Connected, s.Bootstrap.Wanted, s.Members.Alive, time.Since(began).Seconds(), joined, ""}
	if why, hindered := hindrance(s.Problems); hindered && !joined {
		l.Problem = why.Code
	}
	return l
}

const (
	notJoined      = "this node has not joined its network"
	notJoinedEvery = time.Minute // between repetitions of that warning, which the log of the retries would push out of sight (guess)
)

// showReady prints that the node is ready, and reports whether it has joined its network, that is, synced with a peer. Scripts wait for
// the line "ready", so it appears in either case. If a problem keeps the node out, a warning follows it, also with --quiet.
func (a *app) showReady(ctx context.Context, n *node.Node, began time.Time, warn func(detail, hint string)) (joined bool) {
	s, err := n.Status(ctx)
	if err != nil {
		return false
	}
	if joined, err = n.Replica().Synced(ctx); err != nil {
		return false
	}
	why, hindered := hindrance(s.Problems)
	switch {
	case a.quiet:
	case a.json:
		_ = a.writeJSON(newReadyLine("ready", s, joined, began))
	case joined:
		a.showJoined(s, began)
	case hindered:
		a.printf("not joined yet: %s; retrying\n", plain(why.Detail))
	case s.Bootstrap.Wanted > 0:
		a.printf("not joined yet: no sync with a peer; retrying\n")
	}
	if !a.quiet && !a.json {
		a.printf("ready\n")
	}
	if hindered && !joined {
		warn(notJoinedWarning(why.Detail), plain(why.Hint))
	}
	return joined
}

func notJoinedWarning(cause string) string {
	return notJoined + ", so it neither sends nor receives keys: " + plain(cause)
}

// showLateJoin waits until a node that was ready before has joined its network. Meanwhile it repeats the warning of a problem that
// retrying does not solve.
func (a *app) showLateJoin(ctx context.Context, n *node.Node, began time.Time, warn func(detail, hint string)) {
	for {
		round, cancel := context.WithTimeout(ctx, notJoinedEvery)
		select {
		case <-n.Replica().FirstSync():
		case <-round.Done():
		}
		cancel()
		synced, _ := n.Replica().Synced(ctx) // Status returns the same error
		s, err := n.Status(ctx)
		switch {
		case err != nil:
			return
		case synced:
			if !a.quiet {
				a.showJoined(s, began)
			}
			return
		}
		if why, hindered := hindrance(s.Problems); hindered && why.Code != node.CodeBootstrapUnreachable {
			warn(notJoinedWarning(why.Detail), plain(why.Hint))
		}
	}
}

// showJoined reports that the node has joined its network. It prints no such line for the first node, which has no
// bootstrap peers. It corrects the banner if another member is open.
func (a *app) showJoined(s node.Status, began time.Time) {
	switch {
	case s.Bootstrap.Wanted == 0:
	case a.json:
		_ = a.writeJSON(newReadyLine("joined", s, true, began))
	default:
		a.printf("joined: %d of %s, %s seen (%s)\n", s.Bootstrap.Connected, count(s.Bootstrap.Wanted, "bootstrap peer"),
			count(s.Members.Alive, "member"), span(time.Since(began)))
	}
	if openedByOthers := len(s.OpenMembers) > 0 && s.OpenMembers[0] != s.Info.ID; openedByOthers && !a.json {
		var ids []string
		for _, id := range s.OpenMembers {
			ids = append(ids, id.String())
		}
		a.printf("the network is open; who can join: %s\n", whoCanJoin(s.Mode(), ids))
	}
}

// hindrance returns the first problem that prevents the node from joining its network, if there is one.
func hindrance(problems []node.Problem) (why node.Problem, hindered bool) {
	for _, p := range problems {
		if hinders(p.Code) {
			return p, true
		}
	}
	return node.Problem{}, false
}

// hinders reports whether a problem with this code can keep a node from its network.
func hinders(code string) bool {
	return slices.Contains([]string{node.CodeNotAdmitted, node.CodeForgotten, node.CodeWrongNetwork, node.CodeBootstrapUnreachable}, code)
}

// memberLine is the --json form of a change of a member's status.
type memberLine struct {
	Type   string    `json:"type"` // member
	ID     string    `json:"id"`
	Name   string    `json:"name"`
	From   string    `json:"from"`
	To     string    `json:"to"`
	Phi    float64   `json:"phi"`
	Reason string    `json:"reason"`
	At     time.Time `json:"at"`

	Accusers []string `json:"accusers"` // on suspicion or death: the peers with unrefuted accusations
	Timeout  float64  `json:"timeout_seconds"`
	Refuter  string   `json:"refuter"` // on refutation: the peer that delivered the newer proof of life
}

func (a *app) showTransitions(ctx context.Context, n *node.Node) {
	self := n.Info().ID
	var lines logging.Limiter
	for t, err := range n.Replica().WatchMembers(ctx) {
		if err != nil {
			return // the node is stopping, or has logged the reason
		}
		switch {
		case a.quiet || t.ID == self:
		case t.ID == "":
			a.warn("some membership changes were missed", "p2pnode members")
		case a.json:
			_ = a.writeJSON(newMemberLine(t))
		default:
			a.showTransition(t, &lines)
		}
	}
}

// logTransitions logs every change of another member's status, with the fields of a memberLine.
func logTransitions(ctx context.Context, n *node.Node, log *slog.Logger) {
	self := n.Info().ID
	for t, err := range n.Replica().WatchMembers(ctx) {
		switch {
		case err != nil:
			return // the node is stopping
		case t.ID == "":
			log.Warn("some membership changes were missed")
		case t.ID != self:
			l := newMemberLine(t)
			// The message names the status, so that the rate limit on joins does not suppress deaths.
			log.Info("member "+l.To, "peer", l.ID, "name", l.Name, "from", l.From, "to", l.To, "phi", l.Phi, "reason", l.Reason,
				"accusers", l.Accusers, "timeout_seconds", l.Timeout, "refuter", l.Refuter)
		}
	}
}

// showTransition prints a change of a member's status. It is rate-limited per new status, because anyone can create
// members in a non-private network.
func (a *app) showTransition(t replica.Transition, lines *logging.Limiter) {
	ok, leftOut := lines.Allow(t.To, t.At)
	if leftOut > 0 {
		a.printf("%s like the next one suppressed; for the current list, run 'p2pnode members'\n", count(leftOut, "change"))
	}
	if ok {
		l := newMemberLine(t)
		a.printf("%s%s\n", a.transition(t.At, t.Name, l.ID, t.From, t.To, t.Phi, t.Reason), a.grounds(l.Accusers, l.Timeout, l.Refuter))
	}
}

func newMemberLine(t replica.Transition) memberLine {
	l := memberLine{
		Type: "member", ID: t.ID.String(), Name: t.Name, From: t.From, To: t.To, Phi: min(t.Phi, math.MaxFloat64), Reason: t.Reason,
		At: t.At.UTC(), Accusers: []string{}, Timeout: t.Timeout.Seconds(),
	}
	for _, id := range t.Accusers {
		l.Accusers = append(l.Accusers, id.String())
	}
	if t.Refuter != "" {
		l.Refuter = t.Refuter.String()
	}
	return l
}
