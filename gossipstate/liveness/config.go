// This file holds the configuration, the shared limits and the values derived from them.

package liveness

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Config holds the settings that each node chooses for itself. Nodes with different settings agree on what a proof of
// life is, and differ only in how soon they react to its absence.
type Config struct {
	// BeatInterval is the time between this node's beats, as signed in its digest. The default is 700 ms, at which
	// three missed beats are noticed in 2.1 s. The range is 200 ms to 10 s (wire.MinBeatInterval,
	// wire.MaxBeatInterval). A longer interval saves bandwidth, but others take longer to detect that this node has
	// failed. A gap between inputs of more than 1.5 intervals, clamped to 300..1050 ms, is treated as a pause of this
	// process: see Table.
	BeatInterval time.Duration

	// PhiSuspect is the phi threshold for suspecting a member. It is dimensionless; see the package comment. The
	// default is 8, as in Cassandra. With regular beats that is exactly three intervals, because phi is 0 during the
	// first interval of silence and grows by 4 in each further one; 12 is four intervals. The range is 1 to 100. Three
	// intervals are always allowed, so a value below 8 affects only members whose beats arrive irregularly.
	PhiSuspect float64

	// SuspicionMin is the minimum time between suspecting a member and declaring it dead. The default is 2.5 s and the
	// range is 2.5 s to 10 min. Together with the 2.1 s of silence before the suspicion, and the beat interval that is
	// added when the cause is silence, the default lets a member survive a freeze of 4 s. A larger value tolerates
	// longer freezes and delays every dead verdict.
	SuspicionMin time.Duration

	// ForgetAfter is how long a member stays in the table without a proof of life: see ForgetCandidates. The default is
	// 24 h, so that a machine that is repaired within a day keeps its state. The range is 1 min to 365 days.
	ForgetAfter time.Duration

	// BeatBudget is the bandwidth, in bytes per second over all neighbours, for relaying other members' proofs of life.
	// Chain renewals must be forwarded, so their estimated cost is deducted first, up to a quarter of the budget; the
	// rest is for beats. The default is 256, enough to send one beat of each of 14 members to three neighbours in 5 s.
	// The range is 32 to 1 MiB.
	//
	// A larger budget shortens the background period, which is members x 87 B divided by the budget for beats, and at
	// least BackgroundMin. The silence of indirectly monitored members is measured in that period, so all nodes of a
	// network should use about the same value.
	BeatBudget int

	// Trusting means that members are trusted to advertise their real addresses, as when the network is private or
	// unlisted. The default is false. If it is set, a member whose port refuses connections from a
	// whole quorum and from this node is declared dead after refusedTimeout instead of SuspicionMin. A replica then also
	// keeps a silent member for as long as shared keys depend on it.
	Trusting bool
}

// Distrust turns Config.Trusting off.
func (t *Table) Distrust() { t.cfg.Trusting = false }

// DefaultConfig returns the defaults documented on the fields of Config.
func DefaultConfig() Config {
	return Config{
		BeatInterval: 700 * time.Millisecond,
		PhiSuspect:   8,
		SuspicionMin: 2500 * time.Millisecond,
		ForgetAfter:  24 * time.Hour,
		BeatBudget:   256,
	}
}

// Constants shared by all nodes, and limits on the state that peers can make a table hold.
const (
	// MaxMembers bounds the table, and matches wire's limit on the owners of a topic. Further owners are rejected with
	// errFull.
	MaxMembers = 16_384
	// MaxSources bounds the number of peers whose hash budget or connection is tracked at one time.
	MaxSources = 1024
	// MaxSharing bounds the number of members with the same anchor name. Names have 4 bytes, so among 16,384 honest
	// members the probability that some two collide is 3 %, and three practically never do. More indicates an attack.
	MaxSharing = 4
	// HashRate is the rate, in hashes per second, and the burst that the beats from one source may cost. At 0.1 us per
	// hash that is 0.04 % of a core. A strand has wire.MaxStrand beats, so a full budget covers any single beat.
	HashRate = 4096
	// ReanchorLeft is the number of remaining beats at which an owner creates a new chain. 64 beats take 45 s at the
	// default interval, which leaves time for the new digest to spread.
	ReanchorLeft = 64
	// MissedBeats is the number of intervals for which any member may be silent.
	MissedBeats = 3
	// refusedTimeout replaces SuspicionMin when Trusting is set and a redial was refused, which shows that no process
	// holds the port. It leaves time for beats that are still in flight.
	refusedTimeout = 200 * time.Millisecond
	// MaxQuorum is the number of accusers needed to declare a member dead, if the network has that many. One accuser
	// may be wrong, and two may have the same operator.
	MaxQuorum = 3
	// MaxVia is the maximum number of neighbours that an indirect probe asks.
	MaxVia = 3
	// MaxProbes bounds the queue of probes to send. Further probes are postponed.
	MaxProbes = 64
	// MaxNamed bounds the number of accusers listed in a Member or a Transition.
	MaxNamed = 8
	// ProbeTimeout is the minimum time that a probe waits for answers. It equals the time between two missed beats,
	// which is enough because neighbours answer immediately (guess). A probe of a neighbour whose beats have stopped
	// waits until the last beat that it may miss is overdue.
	ProbeTimeout = 700 * time.Millisecond
	// MaxReprieves is how many times in a row a member that answers a dial gets MissedBeats more intervals. At 20 %
	// packet loss, one beat in 20,000 blocks the beats behind it for five seconds.
	MaxReprieves = 3
	// TidyAfter is how long a refuted accusation may remain in its accuser's published list. A node that updates its
	// list often removes it with the next update (guess).
	TidyAfter = 5 * time.Minute
	// Probation is how long the accusations of a new member count only beside that of an older one, and how long an
	// accuser that was refuted too often is ignored. A Sybil attacker must keep its identities connected for this long
	// before each attempt to have a member declared dead.
	Probation = time.Minute
	// MaxCatchUp bounds how long a node that is catching up after a start or a partition delays a dead verdict. It
	// applies twice if a partition heals during the wait. Among 1,000 simulated nodes, all refutations arrive within 10
	// to 20 s.
	MaxCatchUp = 30 * time.Second
	// relayFanout is the number of neighbours to which this node relays a member's beat per background period. If every
	// receiver relays, a beat reaches 94 % of a random graph: the share r solves r = 1 - exp(-3 r).
	relayFanout = 3
	// BackgroundMin is the shortest background period.
	BackgroundMin = 5 * time.Second
	// beatBytes is the most that one relayed beat adds to a frame. It is one byte less in the first quarter of the
	// longest chain.
	beatBytes = 29
	// renewalBytes is what a node sends when another node renews a chain of maximum length: a rumor of 440 B to seven
	// peers (simulated).
	renewalBytes = 3100

	maxStrikes        = 8           // premature accusations within Probation after which an accuser is ignored
	idleCheckInterval = time.Second // how often dead members are checked for enough accusers, and silent ones that others monitor
	relayEvery        = 200 * time.Millisecond

	minSleep = 300 * time.Millisecond
	maxSleep = 1050 * time.Millisecond

	forgetIntervals = 6 // minimum silence, in intervals, before a member that is not dead is forgotten
)

// Validate returns nil, or an error with one line per invalid field that gives its name, value and range.
func (c *Config) Validate() error {
	return errors.Join(
		inRange("BeatInterval", c.BeatInterval, wire.MinBeatInterval, wire.MaxBeatInterval),
		inRange("PhiSuspect", c.PhiSuspect, 1, 100),
		inRange("SuspicionMin", c.SuspicionMin, 2500*time.Millisecond, 10*time.Minute),
		inRange("ForgetAfter", c.ForgetAfter, time.Minute, 365*24*time.Hour),
		inRange("BeatBudget", c.BeatBudget, 32, 1<<20),
	)
}

func inRange[T cmp.Ordered](field string, value, low, high T) error {
	if value >= low && value <= high { // also false for NaN
		return nil
	}
	return fmt.Errorf("liveness: %s is %v: want %v to %v", field, value, low, high)
}

// ChainLength returns a random length for this node's next chain, between 15/16 of wire.MaxStrand and wire.MaxBeats.
// Chains are long because each renewal is a rumor that every member receives several times. They last at most half of
// ForgetAfter, because renewals may be the only proof of life for a node that receives no beats. The length is reduced
// at random by up to a sixteenth, so that nodes that started together do not renew together.
func (c *Config) ChainLength(rng *rand.Rand) uint32 {
	longest := c.longestChain()
	return longest - rng.Uint32N(longest/16)
}

// FirstChainLength returns a random length for the first chain of a process. It has a single strand, which halves the digest while
// that is sent most often, and lasts for 20 minutes or more by default.
func FirstChainLength(rng *rand.Rand) uint32 { return wire.MaxStrand - rng.Uint32N(wire.MaxStrand/2) }

func (c *Config) longestChain() uint32 {
	return uint32(min(max(c.ForgetAfter/2/c.BeatInterval, wire.MaxStrand), wire.MaxBeats))
}

// sleepGap returns the gap between two inputs above which this process counts as having been paused. After a shorter
// gap, a neighbour with the same beat interval is not yet suspect, even if its last beat arrived one interval before
// the gap.
func (c *Config) sleepGap() time.Duration { return min(max(c.BeatInterval*3/2, minSleep), maxSleep) }

// relayBudget returns the bytes per second left for relaying beats after the chain renewals of that many members are
// deducted, which is at least three quarters of BeatBudget. With the defaults, beats and renewals together stay within
// BeatBudget up to 900 members; beyond that, renewals exceed it.
func (c *Config) relayBudget(members int) int {
	life := time.Duration(c.longestChain()) * c.BeatInterval
	renewals := int(time.Duration(members) * renewalBytes * time.Second / life)
	return c.BeatBudget - min(renewals, c.BeatBudget/4)
}

// backgroundPeriod returns the time that relayBudget needs to send one beat of each of that many members to relayFanout
// neighbours. With a shorter period most beats would be relayed only once, and would reach fewer than half of the
// members.
func (c *Config) backgroundPeriod(members int) time.Duration {
	return max(BackgroundMin, time.Duration(members)*relayFanout*beatBytes*time.Second/time.Duration(c.relayBudget(members)))
}
