// This file holds the members' side of the query in query.go.

package removal

import (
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
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce"
)

// Answer is the responder of Query. Only an authority may ask.
func (sv *Service) Answer(ctx context.Context, q query.Request) ([]byte, error) {
	list, err := sv.Replica.Access(ctx)
	if err != nil {
		return nil, err
	}
	makesAskerAnAuthority := func(r gossipstate.Rule) bool {
		return r.Role == gossipstate.RoleAuthority && replica.PeerOf(r.Owner) == q.From
	}
	if !slices.ContainsFunc(list.Rules, makesAskerAnAuthority) {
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

// step carries out req, and returns the value of the answer.
func (sv *Service) step(ctx context.Context, req *request) (any, error) {
	switch self := req.Member == sv.self(); {
	case req.Step == stepSurvey:
		return sv.surveyMember(ctx, req)
	case (req.Step == stepRule || req.Step == stepGrant) && req.Rule != nil:
		return sv.ruleImpact(ctx, req)
	case req.Step == stepAdopt:
		return sv.countOrAdopt(ctx, req.Topic, req)
	case req.Step == stepRemoveVoter:
		if g := countVoters(sv.Consensus.Status(), req.Member); g != nil && !g.Listed { // it has been removed already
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

// countOrAdopt counts the member's keys on one topic. For stepAdopt it also adopts them.
func (sv *Service) countOrAdopt(ctx context.Context, name string, req *request) (keyCount, error) {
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
		if len(page) == 0 {
			return false, err
		}
		if slices.ContainsFunc(page, func(v replica.Value) bool { return gossipstate.Shared(name, v.Key) }) {
			return true, nil
		}
		o.After = page[len(page)-1].Key
	}
}

// surveyMember reports what this node holds of the member: keys on each topic, places in rings, and a vote.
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
		if a.Topics[topic], err = sv.countOrAdopt(ctx, topic, req); err != nil {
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
		switch {
		case v.ID == member:
			g.Listed = true
		case v.Role == consensus.RoleLearner:
		case v.Problem == "" && (v.Liveness == "alive" || v.Liveness == "suspect"):
			g.Others++
			g.OthersUp++
		default:
			g.Others++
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
