package api

// This file holds the routes that change this node's instances of services.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/catalog"
)

const maxServiceBody = 64 << 10

func (s *Server) registerServices(api huma.API) {
	const path = "/v1/node/services/{id}"
	put := func(path, id, summary string) huma.Operation {
		op := operation(api, http.MethodPut, path, id, summary)
		op.MaxBodyBytes = maxServiceBody
		return op
	}
	route(api, put(path, "service-register", "Offer an instance of a service, or replace it"), s.putInstance)
	route(api, operation(api, http.MethodDelete, path, "service-deregister", "Remove an instance of this node"), s.deleteInstance)
	route(api, put(path+"/check", "service-renew", "Renew the TTL check of an instance"), s.renewInstance)
	route(api, put(path+"/maintenance", "service-maintenance", "Begin or end the maintenance of an instance"), s.setMaintenance)
	route(api, put("/v1/node/maintenance", "node-maintenance", "Begin or end the maintenance of all instances of this node"),
		func(ctx context.Context, in *struct{ Body ServiceMaintenance }) (*output[ServiceMaintenance], error) {
			return s.setMaintenance(ctx, &maintenanceInput{Body: in.Body})
		})
}

type putInstanceInput struct {
	ID   string `path:"id"`
	Body ServiceRegistration
}

func (in *putInstanceInput) definition() (_ service.Definition, err error) {
	duration := func(field, text string) time.Duration {
		d, bad := input.Duration(cmp.Or(text, "0s"))
		if bad != nil {
			err = invalid("body."+field, text, "is not a duration, such as 10s")
		}
		return d
	}
	b := in.Body
	d := service.Definition{
		Name: cmp.Or(b.Name, in.ID), ID: in.ID, Port: b.Port, Address: b.Address, DualStack: b.DualStack,
		Tags: b.Tags, Meta: b.Meta,
		CheckHTTP: b.CheckHTTP, CheckTCP: b.CheckTCP, Interval: duration("interval", b.Interval), Timeout: duration("timeout", b.Timeout),
		Rise: b.Rise, Fall: b.Fall, CheckTTL: duration("check_ttl", b.CheckTTL), CheckHeaders: b.CheckHeaders,
		CheckServerName: b.CheckServerName, CheckCAFile: b.CheckCAFile, CheckSkipVerify: b.CheckSkipVerify,
	}
	return d, err
}

func (s *Server) putInstance(ctx context.Context, in *putInstanceInput) (*output[ServiceInstance], error) {
	d, err := in.definition()
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(checkService(ctx, d.Name), s.checkInstance(ctx, in.ID)); err != nil {
		return nil, err
	}
	err = s.node.Services().Register(ctx, d)
	if errors.Is(err, live.ErrNotAllowed) {
		return nil, problem(node.CodeNotAllowed, err.Error()+" "+d.Name,
			fmt.Sprintf("ask an authority to run: p2pnode access grant %s --write '%s%s'", s.node.Info().ID, service.Prefix, d.Name))
	} else if err != nil {
		return nil, s.failService(err, in.ID)
	}
	return s.ownInstance(ctx, in.ID)
}

// checkInstance returns an error if this node has an instance with the ID, of a service that the request of ctx may not use.
func (s *Server) checkInstance(ctx context.Context, id string) error {
	if !rightsOf(ctx).limited() {
		return nil
	}
	switch e, err := s.node.Services().Own(ctx, id); {
	case errors.Is(err, live.ErrNotRegistered):
		return nil
	case err != nil:
		return s.failService(err, id)
	default:
		return checkService(ctx, e.Name)
	}
}

func (s *Server) ownInstance(ctx context.Context, id string) (*output[ServiceInstance], error) {
	e, err := s.node.Services().Own(ctx, id)
	if err != nil {
		return nil, s.failService(err, id)
	}
	self := &service.Node{ID: text(s.node.Info().ID), Name: s.node.Info().Name, Status: "alive"}
	if c, err := s.node.Services().Catalog(); err == nil {
		self = cmp.Or(c.Self(), self)
		own := service.NewCatalog(0).With(service.Update{ID: self.ID, Node: self, Entries: []service.Entry{e}})
		return &output[ServiceInstance]{serviceInstanceOf(own.InstancesOn(self.ID)[0])}, nil
	}
	return &output[ServiceInstance]{serviceInstanceOf(&service.Instance{Entry: e, Node: self})}, nil
}

type renewInput struct {
	ID   string `path:"id"`
	Body *ServiceRenewal
}

func (s *Server) renewInstance(ctx context.Context, in *renewInput) (*output[ServiceInstance], error) {
	if err := s.checkInstance(ctx, in.ID); err != nil {
		return nil, err
	}
	var failure error
	if in.Body != nil && in.Body.Failure != "" {
		failure = errors.New(in.Body.Failure)
	}
	if err := s.node.Services().Renew(ctx, in.ID, failure); err != nil {
		return nil, s.failService(err, in.ID)
	}
	return s.ownInstance(ctx, in.ID)
}

type deleteInstanceInput struct {
	ID string `path:"id"`
}

func (s *Server) deleteInstance(ctx context.Context, in *deleteInstanceInput) (*output[ServiceInstance], error) {
	if err := s.checkInstance(ctx, in.ID); err != nil {
		return nil, err
	}
	removed, err := s.ownInstance(ctx, in.ID)
	if err != nil {
		return nil, err
	}
	if err := s.node.Services().Deregister(ctx, in.ID); err != nil {
		return nil, s.failService(err, in.ID)
	}
	return removed, nil
}

type maintenanceInput struct {
	ID   string `path:"id"`
	Body ServiceMaintenance
}

func (s *Server) setMaintenance(ctx context.Context, in *maintenanceInput) (*output[ServiceMaintenance], error) {
	if err := s.checkInstance(ctx, in.ID); err != nil {
		return nil, err
	}
	if err := s.node.Services().SetMaintenance(ctx, in.ID, in.Body.Enabled, in.Body.Reason); err != nil {
		return nil, s.failService(err, in.ID)
	}
	return &output[ServiceMaintenance]{in.Body}, nil
}

func (s *Server) failService(err error, id string) *Error {
	switch {
	case errors.As(err, new(*service.FieldError)):
		return problem(node.CodeValidation, err.Error(), "")
	case errors.Is(err, live.ErrNotSynced):
		return problem(node.CodeNotReady, err.Error(), catalog.NotSyncedHint)
	case errors.Is(err, live.ErrNotRegistered):
		return problem(node.CodeNotFound, fmt.Sprintf("this node has no instance %q", clip(id)),
			"only its own node can change an instance; 'p2pnode service ls' shows the nodes and IDs")
	case errors.Is(err, live.ErrNoTTL):
		return problem(node.CodeValidation, err.Error(), "register it with --check-ttl, or set check_ttl in its table")
	case errors.Is(err, live.ErrConfigured):
		return problem(node.CodeServiceConfigured, fmt.Sprintf("the instance %q is defined in this node's configuration", id),
			"change its table [[service]] in config.toml, and run 'p2pnode reload'")
	case errors.Is(err, live.ErrTooMany):
		return problem(node.CodeQuotaExceeded, err.Error(), "deregister instances that are no longer needed")
	}
	return s.fail(err, "")
}
