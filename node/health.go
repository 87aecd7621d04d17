// This file holds the health and readiness checks.

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

// Values of Check.Status.
const (
	CheckOK   = "ok"
	CheckWarn = "warn" // needs attention, but the node works correctly
	CheckFail = "fail"
)

// Check is the result of one health or readiness check.
type Check = feature.Check

// Measure is the value that determined a Check.
type Measure = feature.Measure

// healthTimeout limits how long a check waits for the replica, which normally responds within milliseconds.
const healthTimeout = 5 * time.Second

// Readiness runs the checks that must pass before the node can serve others: it has published its own state, its store
// accepts writes, it may sign with its identity, it is admitted, it has synced with a peer since it started, and it
// lacks no topic entirely that other members hold. The sync is not required of
// a node that has no bootstrap peer other than itself, and reaches no member. Being cut off later does not affect
// readiness. A voter must also have caught up with its group, and a node with a DNS or Consul listener must have the service
// catalog. The node is ready if no Check fails.
func (n *Node) Readiness(ctx context.Context) []Check {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	r := feature.Report{Checks: []feature.Check{n.startedCheck()}}
	if r.Checks[0].Status != CheckOK {
		return []Check{r.Checks[0], storage.DiskCheck(n.cfg.DataDir, nil)}
	}
	for _, f := range n.features {
		if f.Ready == nil {
			continue
		}
		if err := f.Ready(ctx, &r); err != nil {
			return []Check{stoppedCheck(err)}
		}
	}
	n.nameGoFields(&r)
	return r.Checks
}

// Health runs all checks that an operator may need to act on, including the readiness checks.
func (n *Node) Health(ctx context.Context) []Check {
	checks, _ := n.diagnose(ctx)
	return checks
}

// HealthOfAll is Health, followed by a check named "member" for each other member that has failing checks or is not alive, and one
// named "members" that counts the rest. It reads what the members have published, and asks none of them.
//
// A member fails if it has a failing check, or is dead or absent. One that is suspected or has left only causes a warning, and so
// does a dead one in an open network.
func (n *Node) HealthOfAll(ctx context.Context) []Check {
	checks := n.Health(ctx)
	if checks[0].Name == "started" && checks[0].Status == CheckFail {
		return checks
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	others, err := n.monitor.OthersChecks(ctx)
	if err != nil {
		return append(checks, stoppedCheck(err))
	}
	return append(checks, others...)
}

// reportIfReady returns the findings that the node publishes. A node that is starting has none.
func (n *Node) reportIfReady(ctx context.Context) (feature.Report, error) {
	if !feature.Closed(n.ready) {
		return feature.Report{}, nil
	}
	return n.report(ctx, true)
}

// diagnose returns the health checks, and the problems of a node that has started.
func (n *Node) diagnose(ctx context.Context) ([]Check, []feature.Problem) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	if started := n.startedCheck(); started.Status != CheckOK {
		seeds := join.BootstrapCheck(n.bootstrap.State(), time.Now())
		return []Check{started, n.ownKeyCheck(), storage.DiskCheck(n.cfg.DataDir, nil), seeds}, nil
	}
	r, err := n.report(ctx, true)
	if err != nil {
		return []Check{stoppedCheck(err)}, nil
	}
	return r.Checks, r.Problems
}

func (n *Node) syncSources() join.Sources {
	s := join.Sources{Remembered: len(n.cachedPeers), Rendezvous: n.joinsByRendezvous()}
	if n.cfg.Network.MDNS {
		s.Discovery = linkSync
	}
	s.HasMember = func() bool {
		return slices.ContainsFunc(n.bare.Network().Peers(), func(p peer.ID) bool {
			return n.gate.Admits(p) && addrs.IsNode(n.bare, p, n.cfg.Network.Name)
		})
	}
	return s
}

// stoppedCheck is the only result when the replica does not respond.
func stoppedCheck(err error) Check {
	return Check{Name: "started", Status: CheckFail, Code: CodeNotReady, Detail: fmt.Sprintf("the node is not responding: %v", err)}
}

func (n *Node) startedCheck() feature.Check {
	if feature.Closed(n.ready) {
		return feature.Check{Name: "started", Status: CheckOK, Detail: "for " + feature.FormatDuration(time.Since(n.info.Started))}
	}
	c := feature.Check{Name: "started", Status: CheckFail, Code: CodeNotReady, Detail: "the node is starting"}
	if feature.Closed(n.replica.AwaitingList()) {
		c.Detail = "this authority has lost its access list, and waits for a member's copy"
		c.Hint = "name a member in network.bootstrap; if none is left, run 'p2pnode restore FILE', or start it with --new-access-list"
	} else if b := n.bootstrap.State(); b.Wanted+len(n.cachedPeers) > 0 {
		c.Detail = fmt.Sprintf("the node is starting: waiting up to %s for the first sync; %s", firstSync, join.SyncSources(b, len(n.cachedPeers)))
	}
	return c
}

// ownKeyCheck checks this node's key file, if it has one.
func (n *Node) ownKeyCheck() feature.Check {
	if !n.cfg.hasKeyFile() {
		return feature.Check{Name: "identity", Status: CheckOK, Detail: "key in memory; the next start creates a new identity"}
	}
	return keyCheck(n.cfg.IdentityPath(), n.info.ID)
}

// keyCheck verifies that the next start will be able to load the identity file and will find the same key.
func keyCheck(file string, self peer.ID) feature.Check {
	c := feature.Check{Name: "identity", Status: CheckFail, Code: CodeKeyUnreadable}
	key, err := LoadIdentity(file)
	var fault *Error
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.Detail, c.Hint = file+" is missing: the next start would create a new identity", "restore it from a backup"
		return c
	case errors.As(err, &fault):
		c.Detail, c.Hint = fault.Detail, fault.Hint
		return c
	case err != nil:
		c.Detail = err.Error()
		return c
	}
	if id, err := peer.IDFromPrivateKey(key); err != nil || id != self {
		c.Detail, c.Hint = file+" contains a different key from the one this node is using", "restore it from a backup"
		return c
	}
	c.Status, c.Code, c.Detail = CheckOK, "", "key readable"
	if info, err := os.Stat(file); err == nil {
		c.Detail += fmt.Sprintf(", mode %04o", info.Mode().Perm())
	}
	return c
}
