package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// output is a response with a JSON body.
type output[T any] struct{ Body T }

// register declares every operation.
func (s *Server) register(api huma.API) {
	s.checkBodies(api)
	s.registerHealth(api)
	s.registerNode(api)
	s.registerProcess(api)
	s.registerTokens(api)
	s.registerTags(api)
	s.registerTopics(api)
	s.registerCoordinates(api)
	s.registerPeers(api)
	s.registerNetcheck(api)
	s.registerSim(api)
	s.registerMembers(api)
	s.registerQueries(api)
	s.registerHandlers(api)
	s.registerAccess(api)
	s.registerState(api)
	s.registerHistory(api)
	s.registerAggregates(api)
	s.registerCatalog(api)
	s.registerServices(api)
	s.registerExport(api)
	s.registerBackup(api)
	s.registerRings(api)
	s.registerWatch(api)
	s.registerBroadcast(api)
	s.registerConsensus(api)
	s.registerJobs(api)
	s.registerLocks(api)
}

type stopInput struct {
	Restarting bool `query:"restarting" doc:"the node's service instances keep their status for up to a minute"`
	Drain      bool `query:"drain" doc:"start no further programs of jobs, and answer and stop once the running ones have ended; closing the request undoes that"`
}

func (s *Server) registerNode(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/status", "status", "Get a summary of the node's status"), s.status)
	route(api, operation(api, http.MethodGet, "/v1/node", "node", "Get the node's identity and addresses"),
		s.nodeInfo)
	route(api, operation(api, http.MethodGet, "/v1/version", "version", "Get the build and protocol versions"),
		func(context.Context, *struct{}) (*output[Version], error) {
			return &output[Version]{versionOf(s.node.Info())}, nil
		})
	stop := operation(api, http.MethodPost, "/v1/stop", "stop", "Leave the network and exit")
	stop.DefaultStatus = http.StatusAccepted
	route(api, stop, func(ctx context.Context, in *stopInput) (*output[Health], error) {
		if in.Drain {
			if err := s.drainAll(ctx); err != nil {
				return nil, s.failJob(err, "")
			}
		}
		if in.Restarting {
			s.node.AnnounceRestart(ctx)
		}
		s.cfg.Logger.Info("stopping: requested through the API")
		s.cfg.Stop()
		return &output[Health]{Health{Status: node.CheckOK, Checks: []Check{}}}, nil
	})
}

type nodeInput struct {
	Secret bool `query:"secret" doc:"end each address with the network's secret, if a peer needs that to join; this needs the scope admin"`
}

func (s *Server) nodeInfo(ctx context.Context, in *nodeInput) (*output[NodeInfo], error) {
	info := nodeInfoOf(s.node.Info())
	if !in.Secret {
		return &output[NodeInfo]{info}, nil
	}
	withSecret := list(info.Addrs, s.node.WithSecret)
	if !mayHaveSecret(ctx) && !slices.Equal(withSecret, info.Addrs) {
		return nil, problem(node.CodeTokenScope, "the addresses hold the network's secret, which needs a token with the scope admin",
			"'p2pnode status' shows the plain addresses")
	}
	info.Addrs = withSecret
	return &output[NodeInfo]{info}, nil
}

type statusInput struct {
	UserKeys bool `query:"user_keys" doc:"add user_keys to each topic; this reads all keys"`
}

func (s *Server) status(ctx context.Context, in *statusInput) (*output[Status], error) {
	st, err := s.node.Status(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	out := statusOfNode(st)
	if len(st.Info.Authorities) > 0 {
		access, err := s.node.Replica().Access(ctx)
		if err != nil {
			return nil, s.fail(err, "")
		}
		out.Node.Role = string(access.Role)
	}
	if st.Work.Running > 0 {
		out.Work = s.runningJobs(ctx, st.Info.Topics)
	}
	if in.UserKeys {
		for i := range out.Topics {
			out.Topics[i].UserKeys = s.countUserKeys(ctx, out.Topics[i].Topic)
		}
	}
	return &output[Status]{out}, nil
}

// countUserKeys returns the number of keys that a list of the whole topic shows, or nil if the topic cannot be read.
func (s *Server) countUserKeys(ctx context.Context, topic string) *int {
	t := s.topicOrNil(topic)
	if t == nil || topic == gossipstate.Members {
		return nil
	}
	keys := 0
	for page := (replica.ListOptions{Limit: 1000}); ; {
		values, err := listVisible(ctx, t, page)
		if err != nil {
			return nil
		}
		if keys += len(values); len(values) < page.Limit {
			return &keys
		}
		page.After, page.AfterOwner = values[len(values)-1].Key, values[len(values)-1].Owner
	}
}

func (s *Server) registerMembers(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/members", "members", "List the members of the network, sorted by ID"), s.members)
	route(api, operation(api, http.MethodGet, "/v1/members/{id}", "member", "Get one member and its status history"), s.member)
}

type membersInput struct {
	Status string `query:"status" enum:"alive,suspect,dead,left,absent" doc:"only members with this status"`
	Tag    string `query:"tag" maxLength:"512" doc:"only members with this tag: NAME, or NAME=VALUE; repeat the parameter to require several tags"`

	tags []string // every value of the parameter tag
}

// Resolve implements huma.Resolver. Tag is not a slice because that would change its type in the OpenAPI document.
func (in *membersInput) Resolve(ctx huma.Context) []error {
	u := ctx.URL()
	in.tags = u.Query()["tag"]
	return nil
}

func (s *Server) members(ctx context.Context, in *membersInput) (*output[Page[Member]], error) {
	all, err := s.allMembers(ctx)
	if err != nil {
		return nil, err
	}
	chosen := slices.DeleteFunc(all, func(m Member) bool {
		return in.Status != "" && m.Status != in.Status || !m.HasTags(in.tags...)
	})
	slices.SortFunc(chosen, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	return &output[Page[Member]]{Page[Member]{Items: chosen}}, nil
}

func (s *Server) allMembers(ctx context.Context) ([]Member, error) {
	all, err := s.node.Members(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	reach, err := s.node.Reach(ctx)
	if err != nil {
		return nil, s.fail(err, "")
	}
	skew := s.node.Info().MaxClockSkew
	return list(all, func(m node.Member) Member { return memberOf(m, reach[m.ID], skew) }), nil
}

type memberInput struct {
	ID string `path:"id" maxLength:"128" doc:"peer ID, node name or unique ID suffix"`
}

func (s *Server) member(ctx context.Context, in *memberInput) (*output[MemberStory], error) {
	id, err := s.resolveWithAbsent(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	all, err := s.allMembers(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if m.ID != id.String() {
			continue
		}
		story, err := s.node.Replica().Story(ctx, id)
		if err != nil && !errors.Is(err, replica.ErrNotFound) { // the member may have just been forgotten
			return nil, s.fail(err, "")
		}
		return &output[MemberStory]{memberStoryOf(m, story, s.node.PhiHistory(id))}, nil
	}
	return nil, unknownMember(in.ID)
}

// minSuffix is the minimum length of a peer ID suffix that identifies a peer.
const minSuffix = 4

// resolve finds the peer that who identifies: by full ID, by member name, or by a unique suffix of a member's ID. A
// shared name selects the live member if all others with that name are dead or have left, as after a pod was replaced.
func (s *Server) resolve(ctx context.Context, who string) (peer.ID, error) {
	if id, err := peer.Decode(who); err == nil {
		if _, err := replica.OwnerOf(id); err != nil {
			return "", problem(node.CodeBadPeerID, clip(err.Error()), "the peer ID of a node starts with 12D3KooW")
		}
		return id, nil
	}
	members, err := s.node.Replica().Members(ctx)
	if err != nil {
		return "", s.fail(err, "")
	}
	return findMember(members, who)
}

// resolveWithAbsent is like resolve, but also finds an absent member.
func (s *Server) resolveWithAbsent(ctx context.Context, who string) (peer.ID, error) {
	if _, err := peer.Decode(who); err == nil {
		return s.resolve(ctx, who)
	}
	members, err := s.node.Members(ctx)
	if err != nil {
		return "", s.fail(err, "")
	}
	return findMember(list(members, func(m node.Member) replica.Member { return m.Member }), who)
}

// findMember returns the member that has the name or the ID suffix who.
func findMember(members []replica.Member, who string) (peer.ID, error) {
	if who == "" {
		return "", unknownMember(who) // must not match a member whose name is unknown
	}
	matches := choose(members, func(m replica.Member) bool { return m.Name == who })
	if holders := choose(matches, func(m replica.Member) bool { return !m.NameTaken }); len(holders) > 0 {
		matches = holders
	} else if len(matches) > 0 {
		return "", problem(node.CodeAmbiguousPeer, fmt.Sprintf("the name %q does not belong to the member that uses it: %s",
			clip(who), feature.JoinLimited(matches, idAndStatus)), "give the member's ID")
	}
	if live := choose(matches, feature.Running); len(live) > 0 {
		matches = live
	}
	if len(matches) == 0 && len(who) >= minSuffix {
		matches = choose(members, func(m replica.Member) bool { return strings.HasSuffix(text(m.ID), who) })
	}
	switch len(matches) {
	case 1:
		return matches[0].ID, nil
	case 0:
		return "", unknownMember(who)
	}
	return "", ambiguousPeer(who, matches)
}

func ambiguousPeer(who string, matches []replica.Member) *Error {
	return problem(node.CodeAmbiguousPeer,
		fmt.Sprintf("%d members have the name or ID suffix %q: %s", len(matches), clip(who), feature.JoinLimited(matches, idAndStatus)),
		"give the ID of the one that you mean, or a unique end of it")
}

func idAndStatus(m replica.Member) string { return fmt.Sprintf("%s (%s)", m.ID, m.Status) }

// resolveAmong is like resolve, but also finds a non-member whose ID is the only one in others with the suffix who.
func (s *Server) resolveAmong(ctx context.Context, who string, others func() ([]peer.ID, error)) (peer.ID, error) {
	id, err := s.resolve(ctx, who)
	unknown := (*Error)(nil)
	if !errors.As(err, &unknown) || unknown.Code != node.CodeUnknownMember || len(who) < minSuffix {
		return id, err
	}
	all, othersErr := others()
	if othersErr != nil {
		return "", othersErr
	}
	slices.Sort(all)
	found := choose(slices.Compact(all), func(p peer.ID) bool { return strings.HasSuffix(p.String(), who) })
	if len(found) != 1 {
		return "", err
	}
	return found[0], nil
}

func choose[T any](all []T, keep func(T) bool) []T {
	var out []T
	for _, v := range all {
		if keep(v) {
			out = append(out, v)
		}
	}
	return out
}

func unknownMember(who string) *Error {
	return problem(node.CodeUnknownMember, fmt.Sprintf("no member %q", clip(who)), "p2pnode members")
}
