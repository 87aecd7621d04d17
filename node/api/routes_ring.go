// This file holds the routes of consistent-hash rings.

package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	"github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/node"
)

func (s *Server) registerRings(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/rings", "rings", "List the rings that have members"), s.rings)
	route(api, operation(api, http.MethodGet, "/v1/rings/{name}", "ring", "Get a ring's members and their shares"), s.ringStatus)
	route(api, operation(api, http.MethodGet, "/v1/rings/{name}/keys/{key...}", "ring-lookup", "Get the members that are responsible for a key"), s.lookupRing)
	route(api, operation(api, http.MethodPut, "/v1/rings/{name}/self", "ring-join", "Join a ring, or replace this node's options in it"), s.joinRing)
	route(api, operation(api, http.MethodDelete, "/v1/rings/{name}/self", "ring-leave", "Leave a ring"), s.leaveRing)
	route(api, operation(api, http.MethodPost, "/v1/rings/{name}/ready", "ring-ready", "Report that this node has copied its partitions"), s.ringReady)
	registerStream(api, operation(api, http.MethodGet, "/v1/watch/rings/{name}", "ring-watch",
		"Stream the partitions that this node gains and loses; the first event has all that it needs"), map[string]any{EventRing: RingChange{}, EventGap: Gap{}}, s.watchRing)
}

// RingParam names a ring in a request.
type RingParam struct {
	TopicParam
	Name string `path:"name" doc:"name of the ring"`
}

// ReplicasParam is the number of replicas in a request.
type ReplicasParam struct {
	Replicas int `query:"replicas" default:"3" minimum:"1" maximum:"16" doc:"number of members that hold each key"`
}

// ring returns the ring that a request names, which need not have members.
func (s *Server) ring(ctx context.Context, in RingParam) (*live.Ring, error) {
	ctx, cancel := context.WithCancel(ctx) // the call waits while the node is starting
	defer cancel()
	defer s.cancelAtClose(cancel)()
	r, err := s.node.Ring(ctx, in.Topic, in.Name)
	if err != nil {
		return nil, s.fail(err, "")
	}
	return r, nil
}

func (s *Server) rings(ctx context.Context, in *TopicParam) (*output[Page[RingSummary]], error) {
	rings, err := s.node.Rings(in.Topic)
	if err != nil {
		return nil, s.fail(err, "")
	}
	page := Page[RingSummary]{Items: []RingSummary{}}
	for _, name := range rings.Names() {
		r, err := rings.Ring(ctx, name)
		if err != nil {
			return nil, s.fail(err, "")
		}
		page.Items = append(page.Items, s.ringSummary(name, r.Table()))
	}
	return &output[Page[RingSummary]]{page}, nil
}

func (s *Server) ringSummary(name string, t *ring.Table) RingSummary {
	summary := RingSummary{Name: name, Fingerprint: t.Fingerprint().String(), Size: t.Len()}
	self, _ := replica.OwnerOf(s.node.Info().ID) // a node's identity is always an owner
	if m, ok := t.Member(self); ok {
		summary.Self = new(ringMemberOf(t, m))
	}
	return summary
}

func ringMemberOf(t *ring.Table, m ring.Member) RingMember {
	peerText := func(id gossipstate.ID) string { return text(replica.PeerOf(id)) }
	member := RingMember{
		ID: peerText(m.ID), Weight: m.Weight, Zone: m.Zone, DownAfterSeconds: m.DownAfter.Seconds(), Handoff: m.Handoff,
		State: m.State.String(), Settled: m.Settled, Health: m.Health.String(),
	}
	if m.State == ring.Leaving {
		member.WaitingFor = list(t.Awaited(m.ID), peerText)
	}
	return member
}

func emptyRing(name string) *Error {
	return problem(node.CodeNotFound, fmt.Sprintf("ring %s has no members", name), "list the rings with 'p2pnode ring status', or join with 'p2pnode ring join "+name+"'")
}

type ringStatusInput struct {
	RingParam
	ReplicasParam
	All bool `query:"all" doc:"also ask every live node for its fingerprint, for up to 5 s"`
}

func (s *Server) ringStatus(ctx context.Context, in *ringStatusInput) (*output[RingStatus], error) {
	r, err := s.ring(ctx, in.RingParam)
	if err != nil {
		return nil, err
	}
	t := r.Table()
	if t.Len() == 0 {
		return nil, emptyRing(in.Name)
	}
	status := RingStatus{RingSummary: s.ringSummary(in.Name, t), Replicas: in.Replicas, Partitions: ring.Partitions}
	if in.All {
		if status.Views, err = s.ringViews(ctx, in.RingParam, t.Fingerprint()); err != nil {
			return nil, s.fail(err, "")
		}
	}
	load := t.Load(in.Replicas)
	for i, m := range t.Members() {
		status.Members = append(status.Members, RingShare{ringMemberOf(t, m), load[i]})
	}
	return &output[RingStatus]{status}, nil
}

// ringViews compares the fingerprints of all live nodes with own.
func (s *Server) ringViews(ctx context.Context, in RingParam, own ring.Fingerprint) ([]RingView, error) {
	views, err := s.node.AskRing(ctx, in.Topic, in.Name)
	return list(views, func(v node.RingView) RingView {
		if v.Err != nil {
			return RingView{ID: text(v.ID), Name: v.Name, Error: v.Err.Error()}
		}
		return RingView{ID: text(v.ID), Name: v.Name, Fingerprint: v.Fingerprint.String(), Agrees: v.Fingerprint == own}
	}), err
}

type ringLookupInput struct {
	RingParam
	ReplicasParam
	Key string `path:"key" doc:"the key; it may contain slashes"`
}

func (s *Server) lookupRing(ctx context.Context, in *ringLookupInput) (*output[RingPlacement], error) {
	r, err := s.ring(ctx, in.RingParam)
	if err != nil {
		return nil, err
	}
	if r.Table().Len() == 0 {
		return nil, emptyRing(in.Name)
	}
	p := r.Lookup([]byte(in.Key), in.Replicas)
	return &output[RingPlacement]{RingPlacement{
		Fingerprint: p.Fingerprint.String(), Partition: int(p.Partition),
		Owners: list(p.Owners, text), Serving: list(p.Serving, text), Writers: list(p.Writers, text),
	}}, nil
}

// changeRing applies change to the ring that a request names, and returns the ring as it is afterwards.
func (s *Server) changeRing(ctx context.Context, in RingParam, change func(*live.Ring) error) (*output[RingSummary], error) {
	r, err := s.ring(ctx, in)
	if err != nil {
		return nil, err
	}
	switch err := change(r); {
	case err == nil:
		return &output[RingSummary]{s.ringSummary(in.Name, r.Table())}, nil
	case errors.Is(err, ring.ErrInvalid):
		return nil, problem(node.CodeValidation, err.Error(), "")
	case errors.Is(err, ring.ErrNotMember):
		return nil, problem(node.CodeNotFound, "this node is not a member of ring "+in.Name, "'p2pnode ring status' lists the rings that it has joined")
	case errors.Is(err, ring.ErrChanged):
		return nil, problem(node.CodeRingChanged, err.Error(), "copy the partitions of the next change, and report its fingerprint")
	case errors.Is(err, live.ErrLeaving):
		return nil, problem(node.CodeRingLeaving, "this node is still leaving ring "+in.Name, "wait until it has left, or run 'p2pnode ring leave "+in.Name+" --force'")
	case errors.Is(err, live.ErrTooManyRings):
		return nil, problem(node.CodeQuotaExceeded, err.Error(), "leave another ring first")
	case errors.Is(err, live.ErrNotAllowed):
		return nil, problem(node.CodeNotAllowed, err.Error(), "ask an authority to allow this node to write "+ring.Prefix+in.Name)
	default:
		return nil, s.fail(err, "")
	}
}

type ringJoinInput struct {
	RingParam
	Body *RingOptions
}

func (s *Server) joinRing(ctx context.Context, in *ringJoinInput) (*output[RingSummary], error) {
	o := ring.DefaultOptions()
	if b := in.Body; b != nil {
		o.Weight, o.Zone, o.Handoff = cmp.Or(b.Weight, o.Weight), b.Zone, b.Handoff
		if b.DownAfterSeconds != nil {
			o.DownAfter = time.Duration(math.Round(*b.DownAfterSeconds*1000)) * time.Millisecond
		}
	}
	return s.changeRing(ctx, in.RingParam, func(r *live.Ring) error { return r.Join(ctx, o) })
}

type ringLeaveInput struct {
	RingParam
	Wait  bool `query:"wait" doc:"respond only when the handoff has finished"`
	Force bool `query:"force" doc:"leave at once, without handoff"`
}

func (s *Server) leaveRing(ctx context.Context, in *ringLeaveInput) (*output[RingSummary], error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.cancelAtClose(cancel)()
	return s.changeRing(ctx, in.RingParam, func(r *live.Ring) error {
		switch {
		case in.Force:
			return r.ForceLeave(ctx)
		case in.Wait:
			return r.Leave(ctx)
		}
		return r.StartLeave(ctx)
	})
}

type ringReadyInput struct {
	RingParam
	Body RingReady
}

func (s *Server) ringReady(ctx context.Context, in *ringReadyInput) (*output[RingSummary], error) {
	return s.changeRing(ctx, in.RingParam, func(r *live.Ring) error {
		done, err := ring.ParseFingerprint(in.Body.Fingerprint)
		if err != nil {
			return err
		}
		return r.Ready(ctx, done)
	})
}

type ringWatchInput struct {
	RingParam
	ReplicasParam
}

func (s *Server) watchRing(ctx context.Context, in *ringWatchInput) (func(huma.Context), error) {
	r, err := s.ring(ctx, in.RingParam)
	if err != nil {
		return nil, err
	}
	watch := func(ctx context.Context) iter.Seq2[live.Change, error] { return r.Watch(ctx, in.Replicas) }
	return func(hc huma.Context) {
		relayChanges(s, hc, resumeWithState(hc, s.topicOrNil(in.Topic), watch), func(out *sender, c live.Change) (bool, error) {
			return false, out.sendNext(EventRing, RingChange{
				Fingerprint: c.Fingerprint.String(), Member: c.Member,
				Gained: append([]ring.Partition{}, c.Gained...), Lost: append([]ring.Partition{}, c.Lost...), // [] rather than null
				Sources: list(c.Sources, func(s live.Source) RingSource { return RingSource{text(s.ID), s.Partitions} }),
			})
		})
	}, nil
}
