package api

// This file holds the routes that read the service catalog.

import (
	"context"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node"
)

const (
	// catalogWait is how long a request waits for the first catalog. A new node is ready while it looks for peers by mDNS, for 2 s.
	catalogWait = 2500 * time.Millisecond
	// catalogPause is the shortest time between two events of a watch (guess).
	catalogPause = 100 * time.Millisecond
)

func (s *Server) registerCatalog(api huma.API) {
	route(api, operation(api, http.MethodGet, "/v1/services", "services", "List the instances of all services"),
		func(ctx context.Context, in *ServiceParams) (*output[ServiceInstances], error) {
			return s.listService(ctx, &serviceInput{ServiceParams: *in})
		})
	route(api, operation(api, http.MethodGet, "/v1/services/{name}", "service", "List the instances of one service"), s.listService)
	registerStream(api, operation(api, http.MethodGet, "/v1/watch/services", "services-watch",
		"Stream the list of instances, at most ten times per second"), map[string]any{eventServices: ServiceInstances{}}, s.watchServices)
}

// ServiceParams are the parameters that select instances. The type is exported only because huma ignores unexported embedded fields.
type ServiceParams struct {
	Tag     []string `query:"tag,explode" maxItems:"64" doc:"only instances with this tag, in any letter case; repeat the parameter to require several"`
	Healthy bool     `query:"healthy" doc:"only healthy instances"`
	Limit   int      `query:"limit" minimum:"0" doc:"list at most this many; default: all"`
}

type serviceInput struct {
	ServiceParams
	Name string `path:"name"`
}

type watchServicesInput struct {
	ServiceParams
	Name string `query:"name" doc:"only this service"`
}

// catalog validates the name of a request, which may be empty, and returns the present catalog.
func (s *Server) catalog(ctx context.Context, name string) (*live.Services, *service.Catalog, error) {
	if err := checkService(ctx, name); err != nil && name != "" {
		return nil, nil, err
	}
	if err := service.CheckName("name", name); err != nil && name != "" {
		return nil, nil, s.failService(err, name)
	}
	select {
	case <-s.node.Services().Synced():
	case <-time.After(catalogWait):
	case <-ctx.Done():
	}
	c, err := s.node.Services().Catalog()
	if err != nil {
		return nil, nil, s.failService(err, name)
	}
	return s.node.Services(), c.Shared(), nil
}

func (s *Server) listService(ctx context.Context, in *serviceInput) (*output[ServiceInstances], error) {
	_, c, err := s.catalog(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	if in.Name != "" && len(c.Service(in.Name).Instances) == 0 {
		return nil, problem(node.CodeNotFound, fmt.Sprintf("no node offers the service %q", in.Name), "p2pnode service ls")
	}
	return &output[ServiceInstances]{in.selectFrom(c, in.Name, rightsOf(ctx))}, nil
}

func (s *Server) watchServices(ctx context.Context, in *watchServicesInput) (func(huma.Context), error) {
	services, _, err := s.catalog(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	catalogs := func(ctx context.Context) iter.Seq2[*service.Catalog, error] {
		return atMost(ctx, catalogPause, func(ctx context.Context) iter.Seq2[*service.Catalog, error] { return services.Watch(ctx, in.Name) })
	}
	return func(hc huma.Context) {
		var last *ServiceInstances
		relay(s, hc, catalogs, func(out *sender, c *service.Catalog) (bool, error) {
			next := in.selectFrom(c, in.Name, rightsOf(ctx))
			if reflect.DeepEqual(&next, last) {
				return false, nil
			}
			last = &next
			return false, out.sendLatest(eventServices, next)
		})
	}, nil
}

// selectFrom returns the selected instances of one service, or for the name "" of all that the rights cover.
func (p *ServiceParams) selectFrom(c *service.Catalog, name string, have rights) ServiceInstances {
	c = c.Shared()
	services := []*service.Service{c.Service(name)}
	if name == "" {
		services = c.Services()
	}
	out := ServiceInstances{Items: []ServiceInstance{}}
	for _, s := range services {
		if !have.mayUseService(s.Name) {
			continue
		}
		for _, i := range s.Instances {
			if !p.selects(i) {
				continue
			}
			if out.Total++; i.Healthy() {
				out.Healthy++
			}
			if p.Limit == 0 || out.Total <= p.Limit {
				out.Items = append(out.Items, serviceInstanceOf(i))
			}
		}
	}
	return out
}

func (p *ServiceParams) selects(i *service.Instance) bool {
	for _, want := range p.Tag {
		if !slices.ContainsFunc(i.Tags, func(tag string) bool { return strings.EqualFold(tag, want) }) {
			return false
		}
	}
	return !p.Healthy || i.Healthy()
}

func serviceInstanceOf(i *service.Instance) ServiceInstance {
	return ServiceInstance{
		Name: i.Name, ID: i.ID, Node: i.Node.ID, NodeName: i.Node.Name, Address: i.Host(), Port: i.Port,
		Tags: append([]string{}, i.Tags...), Meta: i.Meta, Healthy: i.Healthy(), Status: i.Status(),
		Check: i.Check, Output: i.Output, Reason: i.Reason, Configured: i.Configured,
		Restarting: i.Node.Restarting, Stale: i.Node.Stale(),
	}
}
