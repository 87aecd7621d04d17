// This file holds the routes that change this node's instances.

package consul

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
)

// maxBody is several times the largest valid registration.
const maxBody = 64 << 10

const replaceChecks = "replace-existing-checks"

// Registry changes this node's instances, as *live.Services does.
type Registry interface {
	Redefine(ctx context.Context, id string, edit func(service.Definition) (service.Definition, error)) error
	Deregister(ctx context.Context, id string) error
	RenewCheck(ctx context.Context, id, name string, failure error) error
	SetMaintenance(ctx context.Context, id string, on bool, reason string) error
	Own(ctx context.Context, id string) (service.Entry, error)
}

type writeRoute struct {
	path   string
	change func(*Handler, *http.Request, query) error
	params []string
}

// writeRoutes are also listed in docs/internals/consul.md, which a test compares with them.
var writeRoutes = []writeRoute{
	{"/v1/agent/service/register", (*Handler).register, []string{replaceChecks}},
	{"/v1/agent/service/deregister/{id...}", (*Handler).deregister, nil},
	{"/v1/agent/service/maintenance/{id...}", (*Handler).serviceMaintenance, []string{"enable", "reason"}},
	{"/v1/agent/maintenance", (*Handler).nodeMaintenance, []string{"enable", "reason"}},
	{"/v1/agent/check/register", (*Handler).registerCheck, nil},
	{"/v1/agent/check/deregister/{id...}", (*Handler).deregisterCheck, nil},
	{"/v1/agent/check/pass/{id...}", reportState(passing), []string{"note"}},
	{"/v1/agent/check/warn/{id...}", reportState(warning), []string{"note"}},
	{"/v1/agent/check/fail/{id...}", reportState(critical), []string{"note"}},
	{"/v1/agent/check/update/{id...}", (*Handler).updateCheck, nil},
}

func (h *Handler) write(w http.ResponseWriter, r *http.Request, route writeRoute) error {
	switch {
	case h.cfg.Registry == nil:
		return refuse(http.StatusForbidden, "Permission denied: registration is off; set consul.register = true, or use 'p2pnode service'")
	case r.Header.Get("Origin") != "", r.Header.Get("Sec-Fetch-Site") != "":
		return refuse(http.StatusForbidden, "Permission denied: web pages may not change services")
	}
	if err := h.permit(r, Need{Write: true, Of: Nothing}); err != nil {
		return err
	}
	q, err := h.parseQuery(r, route.params)
	if err != nil {
		return err
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(transferTimeout)) // fails only without a connection
	r.Body = http.MaxBytesReader(w, r.Body, maxBody)
	switch err := route.change(h, r, q); {
	case errors.As(err, new(*service.FieldError)):
		return refuse(http.StatusBadRequest, "%v", err)
	case errors.Is(err, live.ErrConfigured), errors.Is(err, live.ErrNotAllowed):
		return refuse(http.StatusForbidden, "Permission denied: %v", err)
	case errors.Is(err, replica.ErrStopped):
		return unavailable(err)
	default:
		return err
	}
}

func decodeBody(r *http.Request, into any) error {
	if err := json.NewDecoder(r.Body).Decode(into); err != nil {
		return refuse(http.StatusBadRequest, "the body must be a JSON object of at most %d KiB: %v", maxBody>>10, err)
	}
	return nil
}

// permitInstance returns an error unless the instance exists, and the sender of r may change it.
func (h *Handler) permitInstance(r *http.Request, id string) error {
	e, err := h.cfg.Registry.Own(r.Context(), id)
	if err != nil {
		return err
	}
	return h.permit(r, Need{Write: true, Of: Service, Name: e.Name})
}

func (h *Handler) register(r *http.Request, q query) error {
	var body object
	if err := decodeBody(r, &body); err != nil {
		return err
	}
	reg, err := parseRegistration(body)
	if err != nil {
		return refuse(http.StatusBadRequest, "%v", err)
	}
	if err := h.permit(r, Need{Write: true, Of: Service, Name: reg.Name}); err != nil {
		return err
	}
	if err := h.permitInstance(r, reg.ID); err != nil && !errors.Is(err, live.ErrNotRegistered) { // the one that it replaces
		return err
	}
	for name, c := range reg.checks {
		if err := h.checkIDIsFree(r.Context(), c, reg.ID); err != nil {
			return err
		}
		h.critical.reset(checkRef{reg.ID, name})
	}
	replace := q.own.Has(replaceChecks) && q.own.Get(replaceChecks) != "false"
	err = h.cfg.Registry.Redefine(r.Context(), reg.ID, func(old service.Definition) (service.Definition, error) {
		if replace {
			return reg.Definition, nil
		}
		return reg.withAddedChecks(old), nil
	})
	for name, c := range reg.checks {
		if err == nil && (c.status == passing || c.status == warning) {
			err = h.cfg.Registry.RenewCheck(r.Context(), reg.ID, name, resultOf(c.status, ""))
		}
	}
	return err
}

// deregister succeeds for an unknown instance, as in Consul.
func (h *Handler) deregister(r *http.Request, q query) error {
	err := h.permitInstance(r, nativeID(q.id))
	if err == nil {
		err = h.cfg.Registry.Deregister(r.Context(), nativeID(q.id))
	}
	if errors.Is(err, live.ErrNotRegistered) {
		return nil
	}
	return err
}

func (h *Handler) serviceMaintenance(r *http.Request, q query) error {
	if err := h.permitInstance(r, nativeID(q.id)); errors.Is(err, live.ErrNotRegistered) {
		return refuse(http.StatusNotFound, "this node has no instance %.100q", q.id)
	} else if err != nil {
		return err
	}
	return h.setMaintenance(r, q, nativeID(q.id))
}

func (h *Handler) nodeMaintenance(r *http.Request, q query) error {
	if err := h.permit(r, Need{Write: true, Of: Everything}); err != nil {
		return err
	}
	return h.setMaintenance(r, q, "")
}

func (h *Handler) setMaintenance(r *http.Request, q query, id string) error {
	on, err := strconv.ParseBool(q.own.Get("enable"))
	if err != nil {
		return refuse(http.StatusBadRequest, `the parameter "enable" must be true or false`)
	}
	return h.cfg.Registry.SetMaintenance(r.Context(), id, on, q.own.Get("reason"))
}
