package keeper

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"math"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// DefaultAfter is the default of Config.KeepAfter. Guess: longer than a reboot or an upgrade takes.
const DefaultAfter = time.Hour

// maxRankStep is how long the second candidate waits for the first. Guess: far longer than a rumor and a pull take.
const maxRankStep = 30 * time.Second

// Retention holds the user's settings for adoption and tombstones. The Config structs between replica and this package embed it.
type Retention struct {
	Keep         bool          // adopt; without it the node only maintains the copies that it has
	KeepAfter    time.Duration // how long an owner must be gone; 0 means DefaultAfter; at most half of ForgetAfter counts
	TombstoneTTL time.Duration // how long a tombstone that hides nothing is kept
}

// Config determines whether and when a node adopts.
type Config struct {
	Retention
	ForgetAfter time.Duration // liveness.Config.ForgetAfter
	Retain      bool          // the node forgets no owner whose copy is needed, so adoption has no deadline
}

func (c *Config) after() time.Duration {
	if c.KeepAfter == 0 {
		return min(DefaultAfter, c.ForgetAfter/2)
	}
	return min(c.KeepAfter, c.ForgetAfter/2)
}

// rankStep shrinks with KeepAfter, so that the last of liveness.MaxMembers candidates waits less than KeepAfter.
func (c *Config) rankStep() time.Duration { return min(maxRankStep, c.after()/16) }

// period is how often a keeper looks for work: often enough that the first candidate acts before the second is due.
func (c *Config) period() time.Duration { return max(time.Second, c.rankStep()/3) }

// delay is how long the candidate of that rank waits. The number of candidates that have had their turn doubles with every step, so
// those that cannot or will not adopt are passed over quickly, and still no two act at the same moment.
func (c *Config) delay(rank int) time.Duration {
	return time.Duration(float64(c.rankStep()) * math.Log2(float64(rank+1)))
}

// Member is what a keeper needs to know of a member.
type Member struct {
	ID     gossipstate.ID
	Status liveness.Status
	Since  time.Time // when it came into that status here
	Heard  time.Time // its newest proof of life; zero: not known
	Known  time.Time // when it was first seen
}

// MembersOf returns the members of a failure detector, in order of owner.
func MembersOf(live *liveness.Table) []Member {
	all := make([]Member, 0, 8)
	for m := range live.All() {
		all = append(all, Member{ID: m.Owner, Status: m.Status, Since: m.Since, Heard: m.Heard, Known: live.Known(m.Owner)})
	}
	return all
}

// adoptableFrom is when the keys of m, which is not alive, may be adopted. Only the absence that this process has seen counts, so the
// first node that is up after an outage does not adopt from all the others. That wait ends when m has been silent for half
// of ForgetAfter: a node that restarts later than that does not load its state.
func (c *Config) adoptableFrom(m *Member) time.Time {
	at := m.Since.Add(c.after())
	if last := m.Heard.Add(c.ForgetAfter / 2); !m.Heard.IsZero() && last.Before(at) {
		at = last
	}
	if at.Before(m.Since) {
		return m.Since
	}
	return at
}

// absentee is an owner whose keys may be adopted.
type absentee struct{ from, known time.Time }

type absentees map[gossipstate.ID]absentee

func (a absentees) has(owner gossipstate.ID) bool {
	_, is := a[owner]
	return is
}

// absentees are the owners that have been gone for long enough. A suspect counts too, since one without a quorum of accusers is
// forgotten without a verdict. An authority does not, since it is never forgotten. With Config.Retain, an owner that
// may soon be forgotten counts before its keys may be adopted, so that Remainder covers it.
func (k *Keeper) absentees(v *View) absentees {
	gone := absentees{}
	for i := range v.Members {
		m := &v.Members[i]
		if m.ID == k.self || v.Access != nil && v.Access.Authority(m.ID) {
			continue
		}
		from, silent := k.cfg.adoptableFrom(m), false
		if k.cfg.Retain {
			from = later(m.Since, v.Started).Add(k.cfg.after())
			silent = LongSilent(cmp.Or(m.Heard, m.Since), k.cfg.ForgetAfter, v.Now)
		}
		if silent || m.Status != liveness.Alive && !from.After(v.Now) {
			gone[m.ID] = absentee{from, m.Known}
		}
	}
	return gone
}

// Rank is the place of self, from 0, among the live holders of the topic that may write key, ordered by SHA-256(gone | member).
func Rank(v *View, self, gone gossipstate.ID, key string) int {
	score := func(member gossipstate.ID) [sha256.Size]byte { return sha256.Sum256(append(gone[:], member[:]...)) }
	mine, ahead := score(self), 0
	for i := range v.Members {
		if m := &v.Members[i]; m.Status == liveness.Alive && (v.Lacks == nil || !v.Lacks(m.ID)) && v.mayWrite(m.ID, key) {
			if theirs := score(m.ID); bytes.Compare(theirs[:], mine[:]) < 0 {
				ahead++
			}
		}
	}
	return ahead
}

// LongSilent reports whether an owner that was last heard at the given time is close enough to being forgotten for nodes to decide
// whether its copy is needed. A running owner signs a digest within half of forgetAfter.
func LongSilent(heard time.Time, forgetAfter time.Duration, now time.Time) bool {
	return now.Sub(heard) > forgetAfter/4*3
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
