// This file changes a write rule: it surveys the holders of all topics, changes the access list if the values that are
// to stay can be adopted, and waits until they are.

package removal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	stepRule  = "write-rule"
	stepGrant = "grant" // counts the ignored keys of the read-only member Rule.Writer

	ruleSurveyTimeout = 10 * time.Second // covers listWait and the sync of a permitted holder
	adoptionTimeout   = 30 * time.Second // without progress; guess
)

// RuleOptions are the options of ChangeRule.
type RuleOptions struct {
	DryRun bool // change nothing, and report what would happen
	Force  bool // turn the reasons for cannot-keep-keys into warnings
}

// RuleResult is the result of ChangeRule.
type RuleResult struct {
	Changed   bool        // false if the rule was already as requested
	Prefix    string      // of the rule, without a final *
	Topics    []RuleTopic // those with affected keys, sorted
	Uncounted bool        // more keys may be removed than Topics shows; the warnings say why
	Warnings  []feature.Problem
}

// RuleTopic counts the keys of one topic that a change of a write rule affects.
type RuleTopic struct {
	Topic    string
	Kept     int // values that a permitted writer adopts
	Removed  int // values that readers no longer see
	Revealed int // hidden values that readers see again
}

// ruleChanger carries out one change.
type ruleChanger struct {
	*Service
	step    string
	change  replica.RuleChange
	members []replica.Member
	asked   []peer.ID                     // the running members, and later those that have answered
	topics  map[string]replica.RuleImpact // the highest counts of any holder, and the Room of all together
}

// ChangeRule changes a write rule.
func (sv *Service) ChangeRule(ctx context.Context, change replica.RuleChange, o RuleOptions) (RuleResult, error) {
	sv.removing.Lock() // otherwise the adopting writer could be removed meanwhile
	defer sv.removing.Unlock()
	list, err := sv.Replica.Access(ctx)
	if err != nil {
		return RuleResult{}, err
	}
	if change.Prefix, err = prefixOf(change, list.Rules); err != nil {
		return RuleResult{}, err
	}
	result := RuleResult{Prefix: change.Prefix}
	_, err = sv.Replica.EditAccess(ctx, replica.AccessEdit(change.Edit).DryRun(&result.Changed))
	if err != nil || !result.Changed {
		return result, err
	}
	if err := sv.checkUnderstood(ctx, change, list.Rules); err != nil {
		return RuleResult{}, err
	}
	c := ruleChanger{Service: sv, step: stepRule, change: change}
	if change.CoversKeys() {
		if err := c.predict(ctx, o.Force, &result); err != nil {
			return RuleResult{}, err
		}
	}
	if o.DryRun {
		return result, nil
	}
	if result.Changed, err = sv.Replica.EditAccess(ctx, change.Edit); err != nil {
		return RuleResult{}, err
	}
	if len(c.unadoptable()) > 0 {
		return result, nil // it was forced, and has its warnings
	}
	if err = c.awaitAdoption(ctx); c.pending() > 0 {
		result.Warnings = append(result.Warnings, feature.Warn("keys-at-risk",
			fmt.Sprintf("the rule is in force, but some keys have not been adopted yet: %d", c.pending()),
			"check them with 'p2pnode state ls' on a permitted writer; undoing the change brings back any that are hidden"))
	}
	return result, err
}

// GrantImpact counts the keys that change when a read-only member becomes an ordinary one.
func (sv *Service) GrantImpact(ctx context.Context, member peer.ID) (result RuleResult, err error) {
	c := ruleChanger{Service: sv, step: stepGrant, change: replica.RuleChange{Writer: member}}
	err = c.count(ctx, &result)
	for _, warning := range slices.Concat(c.unsurveyed()) {
		warning.Hint = "counting needs a running holder that is not read-only"
		result.Warnings = append(result.Warnings, warning)
	}
	return result, err
}

// count fills in result.Topics.
func (c *ruleChanger) count(ctx context.Context, result *RuleResult) (err error) {
	if c.members, err = c.Replica.Members(ctx); err != nil {
		return err
	}
	c.asked = []peer.ID{c.self()}
	for _, m := range c.members {
		if m.ReadOnly {
			continue
		}
		if feature.Running(m) || m.ID == c.change.Writer { // the writer may have just started
			c.asked = append(c.asked, m.ID)
		}
	}
	if err := c.surveyUntilCaughtUp(ctx); err != nil {
		return err
	}
	for _, topic := range slices.Sorted(maps.Keys(c.topics)) {
		if t := c.topics[topic]; t.Kept+t.Removed+t.Revealed > 0 {
			result.Topics = append(result.Topics, RuleTopic{topic, t.Kept, t.Removed, t.Revealed})
		}
	}
	return nil
}

// predict fills in result, and returns the reason not to make the change, if any.
func (c *ruleChanger) predict(ctx context.Context, force bool, result *RuleResult) error {
	if err := c.count(ctx, result); err != nil {
		return err
	}
	silent, down := c.unsurveyed()
	obstacles := append(c.unadoptable(), silent...)
	if len(obstacles) == 0 || force || c.change.DropKeys {
		result.Warnings = slices.Concat(obstacles, down, c.unheld())
		result.Uncounted = len(obstacles) > 0 || c.change.DropKeys && len(down) > 0
		return nil
	}
	refusal := feature.NewError("cannot-keep-keys", nil, "the rule was not changed: "+obstacles[0].Detail,
		obstacles[0].Hint+"; --drop-keys removes the values, and --force accepts the risk")
	for _, o := range obstacles[1:] {
		refusal.Lines = append(refusal.Lines, "also, "+o.Detail)
	}
	return refusal
}

// surveyUntilCaughtUp asks a second time if the permitted holders seem to lack keys. While keys are being written, it
// is enough that they can then take as many as there were at first.
func (c *ruleChanger) surveyUntilCaughtUp(ctx context.Context) error {
	if err := c.survey(ctx); err != nil || len(c.unadoptable()) == 0 {
		return err
	}
	first := c.topics
	err := c.survey(ctx)
	for topic, t := range c.topics {
		if t.Room > 0 && t.Room >= first[topic].Pending {
			t.Room = t.Pending
			c.topics[topic] = t
		}
	}
	return err
}

// survey asks for the impact on all topics.
func (c *ruleChanger) survey(ctx context.Context) error {
	asker := remover{Service: c.Service, member: replica.Member{ID: c.self()}, members: c.members}
	answers, err := asker.askAll(ctx, c.asked, request{Step: c.step, Rule: &c.change}, ruleSurveyTimeout)
	c.asked, c.topics = []peer.ID{c.self()}, map[string]replica.RuleImpact{}
	for _, a := range answers {
		var topics map[string]replica.RuleImpact
		if a.Reason != "" || json.Unmarshal(a.Payload, &topics) != nil || len(topics) > wire.MaxTopics {
			continue
		}
		c.asked = append(c.asked, a.From)
		for topic, t := range topics {
			if all := c.topics[topic]; wire.CheckName("topic", topic) == nil {
				c.topics[topic] = replica.RuleImpact{
					Kept: max(all.Kept, t.Kept), Removed: max(all.Removed, t.Removed), Revealed: max(all.Revealed, t.Revealed),
					Pending: max(all.Pending, t.Pending), Room: all.Room + max(0, t.Room),
				}
			}
		}
	}
	return err
}

// unadoptable describes the topics on which the permitted writers cannot take all keys.
func (c *ruleChanger) unadoptable() (all []feature.Problem) {
	grant := fmt.Sprintf("first run 'p2pnode access grant NODE %s' for another holder", feature.WriteFlags(c.change.Prefix))
	for _, topic := range slices.Sorted(maps.Keys(c.topics)) {
		if t := c.topics[topic]; t.Room < t.Pending {
			where := replica.RuleScope(c.change.Prefix)
			if c.change.Prefix != gossipstate.TopicRule(topic) {
				where += " on topic " + topic
			}
			all = append(all, feature.Warn("keys-at-risk",
				fmt.Sprintf("no permitted writer can adopt %d of the keys %s", t.Pending-t.Room, where),
				"a writer must be running, hold the topic and have free quota; or "+grant))
		}
	}
	return all
}

// unsurveyed describes the topics for which no holder has answered: those with a running holder, and the others.
func (c *ruleChanger) unsurveyed() (silent, down []feature.Problem) {
	running := map[string]bool{}
	for _, m := range c.members {
		for _, topic := range m.Topics {
			if _, answered := c.topics[topic]; !answered && c.concerns(topic) {
				running[topic] = running[topic] || feature.Running(m)
			}
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(running)) {
		detail := fmt.Sprintf("no holder of topic %s has answered, so its keys were not counted", topic)
		if running[topic] {
			silent = append(silent, feature.Warn("keys-at-risk", detail, "repeat the command"))
		} else {
			down = append(down, feature.Warn("keys-at-risk", detail, "they are adopted only if a permitted writer holds them"))
		}
	}
	return silent, down
}

// concerns reports whether the rule applies on topic.
func (c *ruleChanger) concerns(topic string) bool {
	if ruled, ofTopic := gossipstate.RuledTopic(c.change.Prefix); ofTopic {
		return topic == ruled
	}
	return topic != wire.Members
}

// unheld warns if a grant names a topic that no member holds, because the name may be mistyped.
func (c *ruleChanger) unheld() []feature.Problem {
	topic, ofTopic := gossipstate.RuledTopic(c.change.Prefix)
	holds := func(m replica.Member) bool { return slices.Contains(m.Topics, topic) }
	if !ofTopic || c.change.Revoke || slices.ContainsFunc(c.members, holds) {
		return nil
	}
	return []feature.Problem{feature.Warn("topic-unheld", "no member holds topic "+topic, "check its name with 'p2pnode topics ls'")}
}

func (c *ruleChanger) pending() (keys int) {
	for _, t := range c.topics {
		keys += t.Pending
	}
	return keys
}

// awaitAdoption waits until every holder that answers has the adopted copies, or they stop arriving.
func (c *ruleChanger) awaitAdoption(ctx context.Context) (err error) {
	if c.members, err = c.Replica.Members(ctx); err != nil { // for the new version of the list
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for least, progress := c.pending(), time.Now(); least > 0 && time.Since(progress) < adoptionTimeout; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(2 * busyRetry):
		}
		if err := c.survey(ctx); err != nil {
			return err
		}
		if c.pending() < least {
			least, progress = c.pending(), time.Now()
		}
	}
	return nil
}

// ruleImpact answers stepRule and stepGrant. The topics sync at the same time.
func (sv *Service) ruleImpact(ctx context.Context, req *request) (map[string]replica.RuleImpact, error) {
	names := sv.Topics.Names()
	impacts, errs := make([]replica.RuleImpact, len(names)), make([]error, len(names))
	var wg sync.WaitGroup
	for i, name := range names {
		wg.Go(func() {
			var topic *replica.Topic
			switch topic, errs[i] = sv.Replica.Topic(name); {
			case errs[i] != nil:
			case req.Step == stepGrant:
				impacts[i], errs[i] = topic.GrantImpact(ctx, req.Rule.Writer)
			default:
				impacts[i], errs[i] = topic.RuleImpact(ctx, *req.Rule)
			}
		})
	}
	wg.Wait()
	byTopic := map[string]replica.RuleImpact{}
	for i, name := range names {
		byTopic[name] = impacts[i]
	}
	return byTopic, errors.Join(errs...)
}
