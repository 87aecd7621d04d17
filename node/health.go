// This file holds the health and readiness checks.

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// Values of Check.Status.
const (
	CheckOK   = "ok"
	CheckWarn = "warn" // needs attention, but the node works correctly
	CheckFail = "fail"
)

// Check is the result of one health or readiness check.
type Check struct {
	Name    string // one word
	Status  string // CheckOK, CheckWarn or CheckFail
	Detail  string // the finding, human-readable
	Lines   []string
	Hint    string // how to fix a warning or failure; may be empty
	Measure *Measure
}

// Measure is the value that determined a Check. The check warns below Warn and fails below Fail.
type Measure struct {
	Name              string // a metric name without its prefix
	Value, Warn, Fail int
}

const (
	// minFree is the free disk space below which the storage check warns (guess). The state file grows by at most 16 MiB at
	// a time.
	minFree = 256 << 20
	// healthTimeout limits how long a check waits for the replica, which normally responds within milliseconds.
	healthTimeout = 5 * time.Second
)

// Readiness runs the checks that must pass before the node can serve others: it has published its own state, its store
// accepts writes, it may sign with its identity, and it has synced with a peer since it started. The sync is not required of
// the first node of a network, which has no bootstrap peer other than itself. Losing all peers later does not affect
// readiness. A voter must also have caught up with its group. The node is ready if no Check fails.
func (n *Node) Readiness(ctx context.Context) []Check {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	started := n.startedCheck()
	if started.Status != CheckOK {
		return []Check{started, n.diskCheck(nil)}
	}
	l, err := n.readReplica(ctx)
	if err != nil {
		return []Check{stoppedCheck(err)}
	}
	checks := []Check{started, identityCheck(l.identity), n.diskCheck(l.storage.Fault), syncCheck(l.synced, n.bootstrap.State(), len(n.cachedPeers))}
	return append(checks, voterChecks(n.consensus.Status())...)
}

// Health runs all checks that an operator may need to act on, including the readiness checks.
func (n *Node) Health(ctx context.Context) []Check {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	b := n.bootstrap.State()
	boot := bootstrapCheck(b, time.Now())
	if started := n.startedCheck(); started.Status != CheckOK {
		return []Check{started, n.ownKeyCheck(), n.diskCheck(nil), boot}
	}
	l, err := n.readReplica(ctx)
	if err != nil {
		return []Check{stoppedCheck(err)}
	}
	identity, storage := identityCheck(l.identity), n.diskCheck(l.storage.Fault)
	if identity.Status == CheckOK {
		identity = n.ownKeyCheck()
	}
	if storage.Status == CheckOK && n.damaged != nil {
		storage.Status, storage.Detail, storage.Hint = CheckWarn, n.damaged.Error(), "p2pnode errors "+CodeStoreCorrupt
	}
	checks := []Check{
		identity, storage, syncCheck(l.synced, b, len(n.cachedPeers)), clockCheck(l.members, n.cfg.Membership.MaxClockSkew),
		membershipCheck(countMembers(l.members)), boot,
	}
	if n.gate != nil || l.access.Refused {
		checks = slices.Insert(checks, 2, n.accessCheck(l.access))
	}
	checks = append(checks, n.keysChecks(ctx, l.members)...)
	checks = append(checks, consensusChecks(n.consensus.Status())...)
	checks = append(checks, checksOf(n.splitProblems(ctx, l.members))...)
	room, err := n.replica.Room(ctx)
	if err != nil {
		return []Check{stoppedCheck(err)}
	}
	recovery, err := n.replica.Recovery(ctx)
	if err != nil {
		return []Check{stoppedCheck(err)}
	}
	return slices.Concat(checks, checksOf(memoryProblems(room, l.members)), checksOf(recoveryProblems(recovery, l.members)))
}

// checkNames names the checks that appear only while there is a problem, by the code of the problem.
var checkNames = map[string]string{
	CodeStateFull: "memory", CodeStateNearlyFull: "memory", CodeStateRefused: "replication", CodeQuotaNearlyFull: "quota",
	CodeRecoveryBlocked: "recovery", CodeTopicSplit: "topics",
}

// checksOf returns one check for each problem.
func checksOf(problems []Problem) (checks []Check) {
	for _, p := range problems {
		c := Check{Name: checkNames[p.Code], Status: CheckWarn, Detail: p.Detail, Hint: p.Hint}
		if p.Level == "error" {
			c.Status = CheckFail
		}
		checks = append(checks, c)
	}
	return checks
}

// replicaState is the replica's status as input to the checks.
type replicaState struct {
	identity replica.Identity
	storage  replica.Storage
	access   replica.AccessList
	synced   bool
	members  []replica.Member
}

func (n *Node) readReplica(ctx context.Context) (l replicaState, err error) {
	if l.identity, err = n.replica.Identity(ctx); err != nil {
		return replicaState{}, err
	}
	if l.storage, err = n.replica.Storage(ctx); err != nil {
		return replicaState{}, err
	}
	if l.access, err = n.replica.Access(ctx); err != nil {
		return replicaState{}, err
	}
	if l.synced, err = n.replica.Synced(ctx); err != nil {
		return replicaState{}, err
	}
	l.members, err = n.replica.Members(ctx)
	return l, err
}

func (n *Node) startedCheck() Check {
	select {
	case <-n.ready:
		return Check{Name: "started", Status: CheckOK, Detail: "for " + formatDuration(time.Since(n.info.Started))}
	default:
	}
	c := Check{Name: "started", Status: CheckFail, Detail: "the node is starting"}
	if b := n.bootstrap.State(); b.Wanted+len(n.cachedPeers) > 0 {
		c.Detail = fmt.Sprintf("the node is starting: waiting up to %s for the first sync; %s", firstSync, syncSources(b, len(n.cachedPeers)))
	}
	return c
}

// stoppedCheck is the only result when the replica does not respond.
func stoppedCheck(err error) Check {
	return Check{Name: "started", Status: CheckFail, Detail: fmt.Sprintf("the node is not responding: %v", err)}
}

func identityCheck(i replica.Identity) Check {
	c := Check{Name: "identity", Status: CheckOK, Detail: "no duplicate identity detected"}
	for _, p := range identityProblems(i) {
		if p.Code == CodeIdentityConflict {
			c.Status, c.Detail, c.Hint = CheckWarn, p.Detail, p.Hint
		}
	}
	if i.Stopped {
		c.Status = CheckFail
	}
	return c
}

// ownKeyCheck checks this node's key file, if it has one.
func (n *Node) ownKeyCheck() Check {
	if !n.cfg.hasKeyFile() {
		return Check{Name: "identity", Status: CheckOK, Detail: "key in memory; the next start creates a new identity"}
	}
	return keyCheck(n.cfg.IdentityPath(), n.info.ID)
}

// keyCheck verifies that the next start will be able to load the identity file and will find the same key.
func keyCheck(file string, self peer.ID) Check {
	c := Check{Name: "identity", Status: CheckFail}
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
	c.Status, c.Detail = CheckOK, "key readable"
	if info, err := os.Stat(file); err == nil {
		c.Detail += fmt.Sprintf(", mode %04o", info.Mode().Perm())
	}
	return c
}

// fullBelow is the free disk space below which the disk counts as full, since a large value no longer fits. Small writes may still succeed
// on the store's spare pages, so their success does not show that space was freed.
const fullBelow = 128 << 10

// diskCheck checks the free disk space. fault is the error of the last write of this node's own state, or nil.
func (n *Node) diskCheck(fault error) Check {
	if n.cfg.inMemory() {
		return Check{Name: "storage", Status: CheckOK, Detail: "in memory; nothing is stored"}
	}
	free, total, err := diskSpace(n.cfg.DataDir)
	c := Check{Name: "storage", Status: CheckOK, Detail: fmt.Sprintf("%s free of %s", formatBytes(free), formatBytes(total))}
	if err == nil && free < fullBelow {
		fault = syscall.ENOSPC
	}
	switch {
	case fault != nil:
		e := StorageError(n.cfg.DataDir, fault)
		c.Status, c.Detail, c.Hint = CheckFail, e.Detail, e.Hint
	case errors.Is(err, errors.ErrUnsupported):
		c.Detail = "the last write reached the disk"
	case err != nil:
		c.Status, c.Detail = CheckFail, err.Error()
	case free < minFree:
		c.Status, c.Detail, c.Hint = CheckWarn, c.Detail+" (less than "+formatBytes(minFree)+")", "free some space"
	}
	return c
}

func (n *Node) accessCheck(list replica.AccessList) Check {
	c := Check{Name: "access", Status: CheckOK, Detail: "admitted as " + string(list.Role)}
	for _, p := range n.accessProblems(list) {
		c.Status, c.Detail, c.Hint = CheckWarn, p.Detail, p.Hint
		if p.Level == "error" {
			c.Status = CheckFail
		}
	}
	return c
}

func syncCheck(synced bool, b bootstrap.State, remembered int) Check {
	c := Check{Name: "sync", Status: CheckOK}
	switch {
	case synced:
		c.Detail = "has synced with a peer"
	case b.Wanted == 0:
		c.Detail = "no bootstrap peers: this is the first node of its network"
		if remembered > 0 {
			c.Detail = "no sync with a peer yet; " + syncSources(b, remembered)
		}
	default:
		c.Status, c.Detail, c.Hint = CheckFail, "no sync with a peer yet; "+syncSources(b, remembered), unreachableHint
		c.Lines = failureLines(b)
	}
	return c
}

func clockCheck(members []replica.Member, limit time.Duration) Check {
	c := Check{Name: "clock", Status: CheckOK, Detail: "no neighbour's clock to compare with"}
	own := clockOffset(members)
	if own == nil {
		return c
	}
	c.Detail = fmt.Sprintf("%s from the members' median (limit %s)", formatOffset(*own), formatDuration(limit))
	if own.Abs() >= limit {
		c.Status, c.Hint = CheckWarn, "enable NTP on the machine whose clock is wrong: timedatectl set-ntp true"
	}
	return c
}

// membershipCheck warns when fewer than 75% of the members that have not left are alive, and fails below 60% (guesses). It
// is then more likely that this node is partitioned than that all those members died.
func membershipCheck(m MemberCount) Check {
	all := m.Alive + m.Suspect + m.Dead
	c := Check{
		Name: "membership", Status: CheckOK, Detail: fmt.Sprintf("%d of %d alive", m.Alive, all),
		Measure: &Measure{Name: "members_alive", Value: m.Alive, Warn: (3*all + 3) / 4, Fail: (3*all + 4) / 5},
	}
	switch {
	case m.Alive < c.Measure.Fail:
		c.Status = CheckFail
	case m.Alive < c.Measure.Warn:
		c.Status = CheckWarn
	}
	if c.Status != CheckOK {
		c.Detail += fmt.Sprintf(", %d suspect, %d dead", m.Suspect, m.Dead)
		c.Hint = "p2pnode members"
	}
	return c
}

const wrongNetworkHint = "correct network.bootstrap, or network.name"

const unreachableHint = "check that this machine is online, that the bootstrap peers are running, and that network.bootstrap is correct"

// bootstrapCheck fails if no bootstrap peer is connected and a dial has failed, unless the node dropped the connection
// because it has enough other neighbours.
func bootstrapCheck(b bootstrap.State, now time.Time) Check {
	c := Check{Name: "bootstrap", Status: CheckOK, Detail: connectedSummary(b)}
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
	c.Status, c.Hint = CheckFail, unreachableHint
	if b.Foreign != "" {
		c.Hint = wrongNetworkHint
	}
	c.Detail += " for " + formatDuration(now.Sub(b.Alone))
	if len(b.Failures) == 0 {
		c.Status, c.Detail = CheckWarn, c.Detail+"; dialling"
	}
	return c
}

// syncSources describes the candidates for a starting node's first sync: bootstrap peers and cached peers.
func syncSources(b bootstrap.State, remembered int) string {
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

// formatDuration formats d in a single unit, such as 3m, 12 s or 140 ms.
func formatDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", d/(24*time.Hour))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d >= time.Second:
		return fmt.Sprintf("%d s", d/time.Second)
	default:
		return fmt.Sprintf("%d ms", max(0, d/time.Millisecond))
	}
}

// formatOffset formats a clock offset with its sign.
func formatOffset(d time.Duration) string {
	if d.Abs() < time.Second {
		return fmt.Sprintf("%+d ms", d.Milliseconds())
	}
	return fmt.Sprintf("%+.1f s", d.Seconds())
}

// formatBytes formats a byte count in IEC units.
func formatBytes(n uint64) string {
	f, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	for len(units) > 1 && f >= 1023.95 {
		f, units = f/1024, units[1:]
	}
	return strings.Replace(fmt.Sprintf("%.1f %s", f, units[0]), ".0 ", " ", 1)
}

// clockOffset returns how far this node's wall clock is ahead of the median of its neighbours' clocks, corrected for
// heartbeat latency. It is negative if the clock is behind, and nil if no neighbour's clock is known.
func clockOffset(members []replica.Member) *time.Duration {
	var offsets []time.Duration
	for _, m := range members {
		if m.ClockKnown && m.Status == "alive" {
			offsets = append(offsets, -m.Clock)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	middle := offsets[len(offsets)/2]
	if len(offsets)%2 == 0 {
		middle = (middle + offsets[len(offsets)/2-1]) / 2
	}
	return &middle
}

// clockProblems warns if this node's clock is off by limit or more, and otherwise about each member whose clock is. Wall
// clocks do not order writes, but displayed times and key expiry depend on the writer's clock.
func clockProblems(members []replica.Member, limit time.Duration) []Problem {
	own := clockOffset(members)
	if own == nil {
		return nil
	}
	if own.Abs() >= limit {
		return []Problem{{
			Level: "warn", Code: CodeClockSkew, Hint: "p2pnode errors " + CodeClockSkew,
			Detail: fmt.Sprintf("this node's clock is %s %s the other members' clocks", own.Abs().Round(time.Second), aheadOrBehind(*own)),
		}}
	}
	var all []Problem
	for _, m := range members {
		if m.ClockKnown && m.Status == "alive" && m.Clock.Abs() >= limit {
			all = append(all, Problem{
				Level: "warn", Code: CodeClockSkew, Hint: "p2pnode errors " + CodeClockSkew,
				Detail: fmt.Sprintf("the clock of member %s is %s %s this node's", label(m), m.Clock.Abs().Round(time.Second), aheadOrBehind(m.Clock)),
			})
		}
	}
	return all
}

func aheadOrBehind(offset time.Duration) string {
	if offset < 0 {
		return "behind"
	}
	return "ahead of"
}

// maxKeysNamed is the number of at-risk keys that the health check lists per topic.
const maxKeysNamed = 3

// keysChecks warns about shared keys that no node has adopted. It returns nil if there are none.
func (n *Node) keysChecks(ctx context.Context, members []replica.Member) []Check {
	unadopted, err := n.replica.Unadopted(ctx)
	if err != nil {
		return []Check{stoppedCheck(err)}
	}
	if len(unadopted) == 0 {
		return nil
	}
	p := unadoptedProblems(unadopted, members)[0]
	c := Check{Name: "keys", Status: CheckWarn, Detail: p.Detail + " (" + p.Code + ")", Hint: p.Hint}
	for _, name := range n.Topics() {
		topic, err := n.replica.Topic(name)
		if err != nil {
			continue // it has just been left
		}
		values, err := topic.List(ctx, replica.ListOptions{AtRisk: true, Limit: maxKeysNamed})
		if err != nil && n.hasLeft(name) {
			continue
		}
		if err != nil {
			return []Check{stoppedCheck(err)}
		}
		for _, v := range values {
			c.Lines = append(c.Lines, fmt.Sprintf("%.80q on topic %s", v.Key, name))
		}
	}
	if len(c.Lines) == 0 {
		return nil // they have just been set again
	}
	return []Check{c}
}
