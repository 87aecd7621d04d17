// This file holds both sides of the built-in query by which an authority has members take part in a removal. Section 20 of
// gossipstate/PROTOCOL.md specifies it.

package removal

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce"
)

const (
	// Query is the name of the built-in query.
	Query = query.BuiltinPrefix + "remove"

	stepSurvey       = "survey"
	stepLeaveRings   = "leave-rings"
	stepRefuseWrites = "refuse-writes"
	stepAcceptWrites = "accept-writes"
	stepAdopt        = "adopt"
	stepRemoveVoter  = "remove-voter"

	maxRingsNamed = 32                     // in one answer
	busyRetry     = 250 * time.Millisecond // a member answers five queries a second
	listWait      = 3 * time.Second        // for a grant that was made just before the command (guess)
)

type request struct {
	Step       string  `json:"step"`
	Member     peer.ID `json:"member"`
	Own        bool    `json:"own,omitzero"`
	Unverified bool    `json:"unverified,omitzero"`

	ListVersion gossipstate.Version `json:"list_version,omitzero"` // of the authority's state on members

	Rule *replica.RuleChange `json:"rule,omitzero"` // only for stepRule and stepGrant

	// Only for stepAdopt.
	Topic      string                 `json:"topic,omitzero"`
	Source     peer.ID                `json:"source,omitzero"`
	Generation gossipstate.Generation `json:"generation,omitzero"`
	Version    gossipstate.Version    `json:"version,omitzero"`
}

// surveyAnswer is what one node knows of the member.
type surveyAnswer struct {
	from peer.ID

	Topics map[string]keyCount `json:"topics"`          // all that the node holds
	Rings  []string            `json:"rings,omitempty"` // as Result.Rings
	Keeps  bool                `json:"keeps,omitzero"`  // the node has state.keep
	Votes  bool                `json:"votes,omitzero"`
	Leads  bool                `json:"leads,omitzero"`
	Group  *groupCount         `json:"group,omitzero"` // nil if the node knows no voters
}

type groupCount struct {
	Listed   bool `json:"listed"`    // the member is a voter or a learner
	Others   int  `json:"others"`    // the other voters
	OthersUp int  `json:"others_up"` // those that count towards a majority now
}

// keyCount is the wire form of replica.TakeoverResult. Times are in unix ms.
type keyCount struct {
	Generation      gossipstate.Generation `json:"generation,omitzero"`
	Version         gossipstate.Version    `json:"version,omitzero"`
	Written         int                    `json:"written,omitzero"`
	Kept            int                    `json:"kept,omitzero"`
	Unverified      int                    `json:"unverified,omitzero"`
	Owned           int                    `json:"owned,omitzero"`
	Adopted         int                    `json:"adopted,omitzero"`
	Left            int                    `json:"left,omitzero"`
	Forbidden       []string               `json:"forbidden,omitempty"`
	KnownSince      int64                  `json:"known_since,omitzero"`
	UnverifiedSince int64                  `json:"unverified_since,omitzero"`

	Jobs  int  `json:"jobs,omitzero"`   // running jobs that the member submitted
	InUse bool `json:"in_use,omitzero"` // only from the member itself: the topic has a shared key of any writer
	Stale bool `json:"stale,omitzero"`  // the node is not current on the topic
	Empty bool `json:"empty,omitzero"`  // it has never had the topic's state
}

// compare orders counts by the state that was counted.
func (c keyCount) compare(other keyCount) int {
	return cmp.Or(cmp.Compare(c.Generation, other.Generation), cmp.Compare(c.Version, other.Version))
}

// askAll sends req to targets and returns their answers. It asks again those that are busy.
func (r *remover) askAll(ctx context.Context, targets []peer.ID, req request, timeout time.Duration) (answers []query.Answer, _ error) {
	req.Member, req.ListVersion = r.member.ID, versionOf(r.self(), r.members)
	payload, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	for giveUp := time.Now().Add(surveyTimeout); ; {
		var busy []peer.ID
		for a, err := range r.Queries.Query(ctx, Query, payload, query.Options{Peers: targets, Timeout: timeout}) {
			switch {
			case err != nil:
				return nil, err
			case a.Reason == query.Busy && time.Now().Before(giveUp):
				busy = append(busy, a.From)
			default:
				answers = append(answers, a)
			}
		}
		if targets = busy; len(busy) == 0 {
			return answers, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(busyRetry):
		}
	}
}

// ask sends req to one node, and decodes its answer into result unless that is nil.
func (r *remover) ask(ctx context.Context, target peer.ID, req request, timeout time.Duration, result any) error {
	answers, err := r.askAll(ctx, []peer.ID{target}, req, timeout)
	switch {
	case err != nil:
		return err
	case answers[0].Reason != "":
		return errors.New(cmp.Or(answers[0].Detail, string(answers[0].Reason)))
	case result == nil:
		return nil
	}
	return json.Unmarshal(answers[0].Payload, result)
}

// survey asks all running members that can adopt. The member itself is asked only if it is being retired, and so is trusted.
func (r *remover) survey(ctx context.Context) (err error) {
	if r.members, err = r.Replica.Members(ctx); err != nil {
		return err
	}
	targets := []peer.ID{r.self()}
	for _, m := range r.members {
		if m.ID == r.member.ID {
			r.member = m
		}
		if feature.Running(m) && !m.ReadOnly && m.ID != r.member.ID {
			targets = append(targets, m.ID)
		}
	}
	if r.Mode == Retire { // whatever its status: it may have just started
		targets = append(targets, r.member.ID)
	}
	answers, err := r.askAll(ctx, targets, r.request(stepSurvey), surveyTimeout)
	for _, a := range answers {
		s := &surveyAnswer{from: a.From}
		if a.Reason != "" || json.Unmarshal(a.Payload, s) != nil || len(s.Topics) > wire.MaxTopics {
			if a.From == r.self() && r.Mode != DropKeys {
				r.object("this node could not count its keys: "+a.Detail, "repeat the command")
			}
			continue
		}
		maps.DeleteFunc(s.Topics, func(topic string, _ keyCount) bool { return wire.CheckName("topic", topic) != nil })
		switch a.From {
		case r.member.ID:
			r.own = s
		case r.self():
			r.others = slices.Insert(r.others, 0, s)
		default:
			r.others = append(r.others, s)
		}
	}
	return err
}

// Answer is the responder of Query. Only an authority may ask.
func (sv *Service) Answer(ctx context.Context, q query.Request) ([]byte, error) {
	list, err := sv.Replica.Access(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(list.Rules, func(r gossipstate.Rule) bool {
		return r.Role == gossipstate.RoleAuthority && replica.PeerOf(r.Owner) == q.From
	}) {
		return nil, query.ErrDenied
	}
	var req request
	if err := json.Unmarshal(q.Payload, &req); err != nil {
		return nil, fmt.Errorf("the payload is not a step of a removal: %w", err)
	}
	select {
	case <-sv.Replica.Ready():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	sv.awaitList(ctx, q.From, req.ListVersion)
	result, err := sv.step(ctx, &req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

// awaitList waits up to listWait for a version of an authority's state on members.
func (sv *Service) awaitList(ctx context.Context, authority peer.ID, version gossipstate.Version) {
	for giveUp := time.Now().Add(listWait); time.Now().Before(giveUp); time.Sleep(listWait / 100) {
		if members, err := sv.Replica.Members(ctx); err != nil || versionOf(authority, members) >= version {
			return
		}
	}
}

func versionOf(id peer.ID, members []replica.Member) gossipstate.Version {
	if i := slices.IndexFunc(members, func(m replica.Member) bool { return m.ID == id }); i >= 0 {
		return members[i].Version
	}
	return 0
}

func (sv *Service) step(ctx context.Context, req *request) (any, error) {
	switch self := req.Member == sv.self(); {
	case req.Step == stepSurvey:
		return sv.surveyMember(ctx, req)
	case (req.Step == stepRule || req.Step == stepGrant) && req.Rule != nil:
		return sv.ruleImpact(ctx, req)
	case req.Step == stepAdopt:
		return sv.adopt(ctx, req.Topic, req)
	case req.Step == stepRemoveVoter:
		if g := countVoters(sv.Consensus.Status(), req.Member); g != nil && !g.Listed {
			return nil, nil
		}
		return nil, sv.Consensus.RemoveVoter(ctx, req.Member)
	case req.Step == stepLeaveRings && self:
		return nil, sv.leaveRings(ctx)
	case req.Step == stepAcceptWrites && self:
		return nil, sv.Replica.RefuseWrites(ctx, 0)
	case req.Step == stepRefuseWrites && self:
		if err := sv.Replica.RefuseWrites(ctx, refuseFor); err != nil {
			return nil, err
		}
		sv.Log.Info("an authority is retiring this node; it accepts no more writes")
		return sv.surveyMember(ctx, req)
	}
	return nil, fmt.Errorf("step %.32q does not apply to this node", req.Step)
}

// adopt counts the member's keys on one topic, and adopts them if req says so.
func (sv *Service) adopt(ctx context.Context, name string, req *request) (keyCount, error) {
	topic, err := sv.Replica.Topic(name)
	if err != nil {
		return keyCount{}, err
	}
	contact := topic.Contact()
	t, err := topic.TakeOver(ctx, req.Member, replica.TakeoverOptions{
		Own: req.Own, Unverified: req.Unverified, DryRun: req.Step != stepAdopt, Source: req.Source, Generation: req.Generation, Version: req.Version,
	})
	c := keyCount{
		Generation: t.Generation, Version: t.Version, Written: t.Written, Kept: t.Kept, Unverified: t.Unverified, Owned: t.Owned,
		Adopted: t.Adopted, Left: t.Left, Forbidden: t.Forbidden,
		Stale: contact.State != replica.ContactCurrent, Empty: contact.Empty,
		KnownSince: max(0, t.KnownSince.UnixMilli()), UnverifiedSince: max(0, t.UnverifiedSince.UnixMilli()),
	}
	if err == nil && req.Step == stepSurvey {
		c.Jobs, err = sv.runningJobsOf(ctx, name, req.Member)
	}
	if err == nil && req.Member == sv.self() {
		c.InUse, err = hasSharedKey(ctx, topic, name)
	}
	return c, err
}

func (sv *Service) runningJobsOf(ctx context.Context, topic string, submitter peer.ID) (count int, _ error) {
	s, err := sv.Topics.Get(topic)
	if err != nil {
		return 0, err
	}
	jobs, err := s.Pool.Jobs(ctx)
	for _, j := range jobs {
		if j.State == nonce.Running && replica.PeerOf(gossipstate.ID(j.Submitter)) == submitter {
			count++
		}
	}
	return count, err
}

func hasSharedKey(ctx context.Context, topic *replica.Topic, name string) (bool, error) {
	for o := (replica.ListOptions{Limit: 256}); ; {
		page, err := topic.List(ctx, o)
		if len(page) == 0 || slices.ContainsFunc(page, func(v replica.Value) bool { return gossipstate.Shared(name, v.Key) }) {
			return len(page) > 0, err
		}
		o.After = page[len(page)-1].Key
	}
}

func (sv *Service) surveyMember(ctx context.Context, req *request) (a surveyAnswer, err error) {
	group := sv.Consensus.Status()
	a = surveyAnswer{
		Topics: map[string]keyCount{}, Keeps: sv.Keeps, Group: countVoters(group, req.Member),
		Leads: group.Role == consensus.RoleLeader, Votes: group.Role == consensus.RoleLeader || group.Role == consensus.RoleFollower,
	}
	syncing, cancel := context.WithTimeout(ctx, listWait)
	defer cancel()
	for _, topic := range sv.Topics.Names() {
		if t, err := sv.Replica.Topic(topic); err == nil && t.Contact().Empty { // it may have only just joined
			_, _ = t.AwaitContact(syncing, replica.ContactCurrent, replica.ContactCutOff)
		}
		if a.Topics[topic], err = sv.adopt(ctx, topic, req); err != nil {
			return a, err
		}
	}
	rings, err := sv.ringsOf(ctx, req.Member)
	a.Rings = slices.Sorted(maps.Keys(rings))[:min(len(rings), maxRingsNamed)]
	return a, err
}

func countVoters(s consensus.Status, member peer.ID) *groupCount {
	if len(s.Voters) == 0 {
		return nil
	}
	g := &groupCount{}
	for _, v := range s.Voters {
		if v.ID == member {
			g.Listed = true
		} else if v.Role != consensus.RoleLearner {
			if g.Others++; v.Problem == "" && (v.Liveness == "alive" || v.Liveness == "suspect") {
				g.OthersUp++
			}
		}
	}
	return g
}

// ringsOf returns the rings on this node's topics that member is in, by TOPIC/RING.
func (sv *Service) ringsOf(ctx context.Context, member peer.ID) (map[string]*live.Ring, error) {
	owner, err := replica.OwnerOf(member)
	if err != nil {
		return nil, err
	}
	all := map[string]*live.Ring{}
	for _, topic := range sv.Topics.All() {
		for _, name := range topic.Rings.Names() {
			r, err := topic.Rings.Ring(ctx, name)
			if err != nil {
				return nil, err
			}
			if _, in := r.Table().Member(owner); in {
				all[topic.Name+"/"+name] = r
			}
		}
	}
	return all, nil
}

// leaveRings leaves all rings, and waits for their handoffs.
func (sv *Service) leaveRings(ctx context.Context) error {
	rings, err := sv.ringsOf(ctx, sv.self())
	var g errgroup.Group
	for name, r := range rings {
		g.Go(func() error {
			if err := r.Leave(ctx); err != nil && !errors.Is(err, ring.ErrNotMember) {
				return fmt.Errorf("ring %s: %w", name, err)
			}
			return nil
		})
	}
	return errors.Join(err, g.Wait())
}
