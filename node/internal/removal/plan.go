// This file decides from the members' answers what the removal of one of them would lose, and which nodes can prevent that. It does no
// I/O.

package removal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// plan is what is known about one removal.
type plan struct {
	Options
	member  replica.Member // only the ID is set if this node holds no state of it
	members []replica.Member
	own     *surveyAnswer   // of the member; nil if it was not asked or did not answer
	others  []*surveyAnswer // this node's first

	result    Result
	obstacles []feature.Problem
}

func (p *plan) keepsOwn() bool { return p.Mode == Retire || p.Mode == KeepKeys }

// request returns a request for the keys that the mode keeps. DropKeys only counts them.
func (p *plan) request(step string) request {
	return request{Step: step, Own: p.keepsOwn(), Unverified: p.Mode == Retire || p.Mode == DropKeys}
}

func (p *plan) warn(code, detail, hint string) {
	if !slices.ContainsFunc(p.result.Warnings, func(w feature.Problem) bool { return w.Detail == detail }) {
		p.result.Warnings = append(p.result.Warnings, feature.Warn(code, detail, hint))
	}
}

// object records a reason not to continue.
func (p *plan) object(detail, hint string) {
	if p.Force {
		p.warn("cannot-retire", feature.Label(p.member)+": "+detail, "")
	} else {
		p.obstacles = append(p.obstacles, feature.Problem{Detail: detail, Hint: hint})
	}
}

// refusal returns the error for the obstacles, or nil if there are none.
func (p *plan) refusal() error {
	if len(p.obstacles) == 0 {
		return nil
	}
	first := p.obstacles[0]
	stays := " stays a member: "
	if p.ReadOnly {
		stays = " stays an ordinary member: "
	}
	err := feature.NewError("cannot-retire", nil, feature.Label(p.member)+stays+first.Detail, first.Hint+"; --force accepts the loss")
	for _, o := range p.obstacles[1:] {
		err.Lines = append(err.Lines, "also, "+o.Detail)
	}
	return err
}

// predict fills in the result, as far as the survey shows it.
func (p *plan) predict() {
	p.result.Name = p.member.Name
	p.checkContact()
	for _, a := range p.answers() {
		p.result.Rings = append(p.result.Rings, a.Rings...)
	}
	p.result.Rings = slices.Compact(slices.Sorted(slices.Values(p.result.Rings)))
	for _, topic := range p.topics() {
		p.account(topic, estimate(p.holders(topic), topic))
	}
	p.checkHolders()
	p.checkVoters()
	if p.Mode == Retire && p.own == nil && p.member.Status == "alive" {
		p.warn("keys-at-risk", feature.Label(p.member)+" does not take part in its retirement, so what it writes meanwhile can be lost",
			"stop a node first if it is unreachable")
	}
}

// checkContact discards the counts of empty holders, and warns of topics without a current one. That is no obstacle,
// because removing a member that is gone is how the others become current again.
func (p *plan) checkContact() {
	for _, a := range p.others {
		maps.DeleteFunc(a.Topics, func(_ string, c keyCount) bool { return c.Empty })
	}
	if !p.keepsOwn() || p.own != nil {
		return
	}
	for _, topic := range p.topics() {
		current := func(a *surveyAnswer) bool { return !a.Topics[topic].Stale }
		if p.member.MayHold(topic) && !slices.ContainsFunc(p.holders(topic), current) {
			p.warn("keys-at-risk", fmt.Sprintf("no holder of topic %s is current, so the latest writes of %s may be missing",
				topic, feature.Label(p.member)), "p2pnode health")
		}
	}
}

func (p *plan) answers() []*surveyAnswer {
	if p.own == nil {
		return p.others
	}
	return append(slices.Clip(p.others), p.own)
}

// topics returns those that other members have answered for, sorted.
func (p *plan) topics() (all []string) {
	for _, a := range p.others {
		all = slices.AppendSeq(all, maps.Keys(a.Topics))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// holders returns the other members that can adopt on topic, the most suitable first. A node that first saw the member after another had
// found an unverified copy is left out, because it took that copy unchecked.
func (p *plan) holders(topic string) (all []*surveyAnswer) {
	var doubter *surveyAnswer
	for _, a := range p.others {
		c, holds := a.Topics[topic]
		if holds {
			all = append(all, a)
		}
		if c.Unverified > 0 && (doubter == nil || c.UnverifiedSince < doubter.Topics[topic].UnverifiedSince) {
			doubter = a
		}
	}
	all = slices.DeleteFunc(all, func(a *surveyAnswer) bool {
		return doubter != nil && a.Topics[topic].Unverified == 0 && a.Topics[topic].KnownSince > doubter.Topics[topic].UnverifiedSince
	})
	slices.SortStableFunc(all, func(a, b *surveyAnswer) int {
		x, y := a.Topics[topic], b.Topics[topic]
		return cmp.Or(y.compare(x), cmp.Compare(x.Left+x.Unverified, y.Left+y.Unverified), trueFirst(a.Keeps, b.Keeps))
	})
	return all
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// newest returns the newest known state of the member on topic, and the peer to fetch it from.
func (p *plan) newest(topic string) (source peer.ID, _ gossipstate.Generation, _ gossipstate.Version) {
	var best keyCount
	for _, a := range p.answers() {
		if c := a.Topics[topic]; c.compare(best) > 0 {
			source, best = a.from, c
		}
	}
	if p.keepsOwn() && p.own == nil && p.member.Status == "alive" && (source != "" || slices.Contains(p.member.Topics, topic)) {
		source = p.member.ID // it may have written since the survey
	}
	return source, best.Generation, best.Version
}

// estimate predicts the count after all holders have had their turn. There must be at least one.
func estimate(holders []*surveyAnswer, topic string) keyCount {
	total := holders[0].Topics[topic]
	total.Forbidden = slices.Clone(total.Forbidden)
	spare := 0
	for _, h := range holders[1:] {
		c := h.Topics[topic]
		if c.compare(total) < 0 { // it is behind, and so has not counted everything
			spare, total.Forbidden = total.Left, nil
			break
		}
		spare, total.Unverified = spare+c.Adopted, min(total.Unverified, c.Unverified)
		total.Forbidden = slices.DeleteFunc(total.Forbidden, func(prefix string) bool { return !slices.Contains(c.Forbidden, prefix) })
	}
	if len(total.Forbidden) == 0 {
		moved := min(spare, total.Left)
		total.Adopted, total.Left = total.Adopted+moved, total.Left-moved
	}
	return total
}

// account adds the count of one topic to the result, and objects to keys that are left.
func (p *plan) account(topic string, c keyCount) {
	all := c.Written + c.Kept
	t := Topic{Topic: topic, Removed: c.Left + c.Unverified, Unverified: c.Unverified, Owned: c.Owned}
	if !p.keepsOwn() {
		t.Removed += c.Written
	}
	switch {
	case p.Mode == DropKeys:
		t.Removed = all
	case c.Left > 0 && len(c.Forbidden) > 0:
		p.object(fmt.Sprintf("no other running holder of topic %s may write its keys %s", topic, replica.RuleScope(c.Forbidden[0])),
			fmt.Sprintf("name a successor with 'p2pnode access grant NODE %s'", feature.WriteFlags(c.Forbidden[0])))
	case c.Left > 0:
		p.object(fmt.Sprintf("the other holders of topic %s have no capacity for %d of its keys", topic, c.Left),
			"add a node that holds the topic, or delete keys")
	}
	if c.Jobs > 0 {
		p.warn("keys-at-risk", fmt.Sprintf("the running jobs that %s submitted on topic %s are canceled: %d", feature.Label(p.member), topic, c.Jobs),
			"let them finish first, or submit them again on another node")
	}
	t.Removed = min(t.Removed, all)
	if t.Kept = all - t.Removed; all+c.Owned > 0 {
		p.result.Topics = append(p.result.Topics, t)
	}
}

// checkHolders looks for topics of the member for which no other node has answered.
func (p *plan) checkHolders() {
	if p.member.ReadOnly { // no key depends on it
		return
	}
	theirs, covered := p.member.Topics, p.topics()
	if p.own != nil {
		theirs = slices.DeleteFunc(slices.Sorted(maps.Keys(p.own.Topics)), func(topic string) bool { return !p.own.Topics[topic].InUse })
	} else if theirs == nil && p.member.Status != "" && p.keepsOwn() {
		p.warn("keys-at-risk", fmt.Sprintf("%s does not publish its topics; its keys are kept only on these: %s", feature.Label(p.member), strings.Join(covered, ", ")),
			"if it has others, first join them on a node of this release")
	}
	for _, topic := range theirs {
		detail := fmt.Sprintf("no other node that could adopt its keys on topic %s has answered", topic)
		if slices.Contains(covered, topic) {
			continue
		}
		p.result.Uncounted = true
		switch {
		case p.Mode == DropKeys:
			p.warn("keys-at-risk", fmt.Sprintf("the keys of %s on topic %s were not counted", feature.Label(p.member), topic), "")
		case p.keepsOwn():
			p.object(detail, fmt.Sprintf("start another holder, or run 'p2pnode topics join %s' on another node while a holder runs", topic))
		default: // the member's own list must not be able to prevent its revocation
			p.warn("keys-at-risk", feature.Label(p.member)+": "+detail, "all its keys there are removed, including those that it keeps for others")
		}
	}
}

// voters returns the answers of the voters: the leader's first, but the member's last.
func (p *plan) voters() []*surveyAnswer {
	all := slices.DeleteFunc(slices.Clone(p.answers()), func(a *surveyAnswer) bool { return !a.Votes })
	slices.SortStableFunc(all, func(a, b *surveyAnswer) int {
		return cmp.Or(trueFirst(a != p.own, b != p.own), trueFirst(a.Leads, b.Leads))
	})
	return all
}

// checkVoters finds out what the removal does to the voters' majority.
func (p *plan) checkVoters() {
	views := append(p.voters(), p.answers()...)
	i := slices.IndexFunc(views, func(a *surveyAnswer) bool { return a.Group != nil })
	if i < 0 || !views[i].Group.Listed {
		return
	}
	g, who := views[i].Group, feature.Label(p.member)
	remove := fmt.Sprintf("'p2pnode consensus remove %s' on a voter", p.member.ID)
	switch {
	case p.Mode != Retire && 2*g.OthersUp <= g.Others+1:
		p.warn("no-quorum", fmt.Sprintf("%s is a voter: without it only %d of %d voters run, so they lose their majority and locks stop", who, g.OthersUp, g.Others+1),
			"start or add other voters first, or use 'p2pnode access retire'")
	case p.Mode != Retire:
		p.warn("voter-missing", who+" is a voter, and counts against the majority until it is removed from the group", "run "+remove)
	case 2*g.OthersUp <= g.Others || p.member.Status != "alive" && 2*g.OthersUp <= g.Others+1:
		p.object(fmt.Sprintf("it is a voter, and the %d running of the %d others would have no majority", g.OthersUp, g.Others),
			"start the other voters, or add one with 'p2pnode consensus add'")
	case !views[i].Votes:
		p.object("it is a voter, and no voter has answered", "run "+remove)
	default:
		p.result.Voter = true
		if 2*(g.OthersUp-1) <= g.Others {
			p.warn("voter-missing", fmt.Sprintf("without %s, the voters lose their majority at the next failure", who), "add a voter with 'p2pnode consensus add'")
		}
	}
}
