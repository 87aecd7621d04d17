// This file reports on the bootstrap peers and the first sync.

package join

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature dials the bootstrap peers and reports on them.
func (b *Seeds) Feature(rep *replica.Replica) feature.Feature {
	return feature.Feature{Run: b.Run, Metrics: b.metrics, Report: func(ctx context.Context, r *feature.Report) error {
		access, err := rep.Access(ctx)
		r.AddProblems(bootstrapProblems(b.State(), access)...)
		c := BootstrapCheck(b.State(), time.Now())
		if c.Status == feature.CheckFail && rep.IsReader() && rep.Contacts()[0].State == replica.ContactCurrent {
			c.Status, c.Detail = feature.CheckWarn, c.Detail+"; another member serves this reader"
		}
		r.Add(c)
		return err
	}}
}

// Sources describes where a starting node may get the state besides its bootstrap peers.
type Sources struct {
	Remembered int           // peers from the cache or an invite
	Rendezvous bool          // it looks for members in a DHT, and so needs a sync even without bootstrap peers
	Discovery  time.Duration // how long it may take to find peers by mDNS; 0 without mDNS
	HasMember  func() bool   // reports whether a member is connected
}

// fetchGap is how long a transfer may pause, as between two relayed connections, before the node counts as alone again. Guess.
const fetchGap = 15 * time.Second

// FirstSync reports whether the node has synced since it started. A node without bootstrap peers needs that sync only while it
// has a member to fetch from, or may be about to find one.
func (b *Seeds) FirstSync(rep *replica.Replica, from Sources) feature.Feature {
	started := time.Now()
	report := func(ctx context.Context, r *feature.Report) error {
		fetched, err := rep.Synced(ctx)
		members := rep.Contacts()[0]
		c := syncCheck(fetched && members.State != replica.ContactSyncing, b.State(), from.Remembered)
		heardLately := members.Last.After(started) && time.Since(members.Last) < fetchGap
		switch {
		case c.Status != feature.CheckOK, fetched && members.State != replica.ContactSyncing:
		case from.Rendezvous:
			c.Status, c.Detail = feature.CheckFail, "no sync with a peer yet; looking for members in the DHT"
			c.Hint = "check that a member runs with --rendezvous, the same network name and the same authority"
		case fetched, members.WasCurrent: // the first node of a network stays ready while others join it
		case from.HasMember(), heardLately:
			c.Status, c.Detail = feature.CheckFail, "still fetching the state from a member"
		case time.Since(started) < from.Discovery:
			c.Status, c.Detail = feature.CheckFail, "looking for members on the local network"
		}
		if c.Status == feature.CheckFail {
			c.Code = "syncing"
		}
		r.Add(c)
		return err
	}
	return feature.Feature{Report: report, Ready: report}
}

func (b *Seeds) metrics(_ context.Context, m *feature.Metrics) {
	c := b.Counters()
	m.Counters("p2pnode_bootstrap_dials_total", "Dials of bootstrap peers.", "result", feature.Counts{
		"ok": c.OK, "refused": c.Refused, "timeout": c.Timeout, "id_mismatch": c.IDMismatch,
		"security": c.Security, "dns": c.DNS, "other": c.Other,
	})
}

func bootstrapProblems(b bootstrap.State, access replica.AccessList) (all []feature.Problem) {
	switch {
	case b.Wanted == 0 || b.Connected+b.Spared > 0:
	case access.Refused || access.Held && access.Role == "": // this node is not admitted, so running peers disconnect it
		all = append(all, feature.Warn("bootstrap-unreachable", fmt.Sprintf("none of %d bootstrap peers stays connected", b.Wanted),
			"if they are running, they will accept this node once it is admitted"))
	case b.Foreign != "":
		all = append(all, feature.Warn("wrong-network", "bootstrap peer "+b.Foreign, WrongNetworkHint))
	default:
		all = append(all, feature.Warn("bootstrap-unreachable", fmt.Sprintf("none of %d bootstrap peers is reachable", b.Wanted),
			UnreachableHint))
	}
	return all
}

// Hints for the codes wrong-network and bootstrap-unreachable.
const (
	WrongNetworkHint = "correct network.bootstrap, or network.name"
	UnreachableHint  = "check that this machine is online, that the bootstrap peers are running, and that network.bootstrap is correct"
)

func syncCheck(synced bool, b bootstrap.State, remembered int) feature.Check {
	c := feature.Check{Name: "sync", Status: feature.CheckOK}
	switch {
	case synced:
		c.Detail = "has synced with a peer"
	case b.Wanted == 0:
		c.Detail = "no bootstrap peers: this is the first node of its network"
		if remembered > 0 {
			c.Detail = "no sync with a peer yet; " + SyncSources(b, remembered)
		}
	default:
		c.Status, c.Detail, c.Hint = feature.CheckFail, "no sync with a peer yet; "+SyncSources(b, remembered), UnreachableHint
		c.Lines = failureLines(b)
	}
	return c
}

// BootstrapCheck fails if no bootstrap peer is connected and a dial has failed, unless the node dropped the connection
// because it has enough other neighbours.
func BootstrapCheck(b bootstrap.State, now time.Time) feature.Check {
	c := feature.Check{Name: "bootstrap", Status: feature.CheckOK, Detail: connectedSummary(b)}
	if b.Wanted == 0 {
		c.Detail = "none configured"
		return c
	}
	c.Lines = failureLines(b)
	if b.Connected > 0 {
		return c
	}
	if b.Spared > 0 {
		c.Detail += "; there are enough other neighbours"
		return c
	}
	c.Status, c.Code, c.Hint = feature.CheckFail, "bootstrap-unreachable", UnreachableHint
	if b.Foreign != "" {
		c.Code, c.Hint = "wrong-network", WrongNetworkHint
	}
	c.Detail += " for " + feature.FormatDuration(now.Sub(b.Alone))
	if len(b.Failures) == 0 {
		c.Status, c.Detail = feature.CheckWarn, c.Detail+"; dialling"
	}
	return c
}

// SyncSources describes the candidates for a starting node's first sync: bootstrap peers and cached peers.
func SyncSources(b bootstrap.State, remembered int) string {
	switch {
	case remembered == 0:
		return connectedSummary(b)
	case b.Wanted == 0:
		return fmt.Sprintf("dialling %d cached peers", remembered)
	}
	return fmt.Sprintf("%s; dialling %d cached peers", connectedSummary(b), remembered)
}

func connectedSummary(b bootstrap.State) string {
	return fmt.Sprintf("%d of %d bootstrap peers connected", b.Connected, b.Wanted)
}

// failureLines returns one line, without the peer id, for each address of a bootstrap peer that is not connected.
func failureLines(b bootstrap.State) []string {
	var lines []string
	for _, addr := range slices.Sorted(maps.Keys(b.Failures)) {
		short, _, _ := strings.Cut(addr, "/p2p/12D3")
		lines = append(lines, short+": "+b.Failures[addr])
	}
	return lines
}
