// This file holds the routes that add, remove and renew the checks of this node's instances.

package consul

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
)

// checkRef is the native ID of one of this node's instances, and the name of one of its checks.
type checkRef struct{ instance, name string }

// withCheck returns d with the check c under name. It modifies the maps of d.
func withCheck(d service.Definition, name string, c service.Definition) service.Definition {
	if name != "" {
		if d.Checks == nil {
			d.Checks = map[string]service.Definition{}
		}
		d.Checks[name] = c
		return d
	}
	delete(d.Meta, metaCheckID)
	delete(d.Meta, metaDeregisterAfter)
	maps.Copy(d.Meta, c.Meta)
	c.Name, c.ID, c.Port, c.Address, c.DualStack = d.Name, d.ID, d.Port, d.Address, d.DualStack
	c.Tags, c.Meta, c.Checks = d.Tags, d.Meta, d.Checks
	return c
}

// withoutCheck returns d without the check of that name. It modifies the maps of d.
func withoutCheck(d service.Definition, name string) service.Definition {
	if name == "" {
		return withCheck(d, "", service.Definition{})
	}
	delete(d.Checks, name)
	return d
}

// withAddedChecks returns the definition with those checks of old that were registered by themselves. Vault registers
// again without a check whenever its tags change, and must not become healthy by that.
func (r registration) withAddedChecks(old service.Definition) service.Definition {
	d := r.Definition
	for _, c := range r.checks {
		delete(old.Checks, nativeID(c.id))
	}
	for name, c := range old.Checks {
		if c.Meta[metaAdded] != "" {
			d = withCheck(d, name, c)
		}
	}
	return d
}

// parseAddedCheck reads the body of check/register.
func parseAddedCheck(body object) (checkSpec, error) {
	c, err := parseCheck(body)
	switch c.id = cmp.Or(c.id, c.title); {
	case err != nil:
		return c, err
	case c.serviceID == "":
		return c, errors.New("checks of a node are not supported; set ServiceID")
	case c.id == "":
		return c, errors.New("the check needs an ID or a Name")
	case c.status != "" && !isState(c.status):
		return c, errors.New("the Status must be passing, warning or critical")
	}
	c.Meta[metaAdded] = "true"
	return c, c.storeID()
}

func (h *Handler) registerCheck(r *http.Request, _ query) error {
	var body object
	if err := decodeBody(r, &body); err != nil {
		return err
	}
	c, err := parseAddedCheck(body)
	ref := checkRef{nativeID(c.serviceID), nativeID(c.id)}
	if err := cmp.Or(err, h.checkIDIsFree(r.Context(), c, ref.instance)); err != nil {
		return h.failInstead(r, c, err)
	}
	switch err := h.putCheck(r, ref, c); {
	case errors.Is(err, live.ErrNotRegistered):
		return refuse(http.StatusInternalServerError,
			"ServiceID %.300q does not exist: register it first", c.serviceID)
	case errors.As(err, new(*service.FieldError)):
		return h.failInstead(r, c, err)
	case err != nil, c.status == "":
		return err
	}
	return h.renew(r, ref, c.status, "")
}

// putCheck adds c to an instance, or replaces the check that has its ID.
func (h *Handler) putCheck(r *http.Request, ref checkRef, c checkSpec) error {
	return h.editChecks(r, ref.instance, func(d service.Definition) service.Definition {
		if checksIn(&service.Entry{ID: d.ID, Meta: d.Meta})[0].id == c.id {
			d = withoutCheck(d, "")
		}
		return withCheck(d, ref.name, c.Definition)
	})
}

// deregisterCheck succeeds for an unknown check, as deregister does for an unknown instance.
func (h *Handler) deregisterCheck(r *http.Request, q query) error {
	ref, err := h.findCheck(r.Context(), q.id)
	if err == nil {
		err = h.editChecks(r, ref.instance, func(d service.Definition) service.Definition {
			return withoutCheck(d, ref.name)
		})
	}
	if errors.Is(err, live.ErrNotRegistered) {
		return nil
	}
	return err
}

// editChecks changes an existing instance, if the sender of r may.
func (h *Handler) editChecks(r *http.Request, id string, edit func(service.Definition) service.Definition) error {
	return h.cfg.Registry.Redefine(r.Context(), id, func(d service.Definition) (service.Definition, error) {
		if d.ID == "" {
			return d, live.ErrNotRegistered
		}
		return edit(d), h.permit(r, Need{Write: true, Of: Service, Name: d.Name})
	})
}

func (h *Handler) checkIDIsFree(ctx context.Context, c checkSpec, instance string) error {
	checkID := c.Meta[metaCheckID]
	if checkID == "" {
		return nil // the default follows from the ID of the instance
	}
	if other, err := h.findCheck(ctx, checkID); err == nil && other.instance != instance {
		return refuse(http.StatusBadRequest, "another instance has the check ID %q", checkID)
	}
	return nil
}

func reportState(state string) func(*Handler, *http.Request, query) error {
	return func(h *Handler, r *http.Request, q query) error { return h.report(r, q.id, state, q.own.Get("note")) }
}

func (h *Handler) updateCheck(r *http.Request, q query) error {
	var body struct{ Status, Output string }
	if err := decodeBody(r, &body); err != nil {
		return err
	}
	return h.report(r, q.id, body.Status, body.Output)
}

// report renews a TTL check. An unknown check has status 500, as in Consul, on which clients register again.
func (h *Handler) report(r *http.Request, checkID, state, output string) error {
	if !isState(state) {
		return refuse(http.StatusBadRequest, "the status %.100q is not passing, warning or critical", state)
	}
	ref, err := h.findCheck(r.Context(), checkID)
	if err == nil {
		err = h.renew(r, ref, state, output)
	}
	if errors.Is(err, live.ErrNotRegistered) || errors.Is(err, live.ErrNoTTL) {
		return refuse(http.StatusInternalServerError, "CheckID %.300q does not have associated TTL: %v", checkID, err)
	}
	return err
}

func isState(state string) bool { return state == passing || state == warning || state == critical }

// resultOf returns the result of a TTL check whose application reports state.
func resultOf(state, output string) error {
	cause := errors.New(cmp.Or(output, "the application reports the state "+state))
	switch state {
	case passing:
		return nil
	case warning:
		return service.Warning{Cause: cause}
	}
	return cause
}

func (h *Handler) renew(r *http.Request, ref checkRef, state, output string) error {
	if err := h.permitInstance(r, ref.instance); err != nil {
		return err
	}
	if e, _ := h.cfg.Registry.Own(r.Context(), ref.instance); e.Checks[ref.name].Meta[metaRefused] != "" {
		return fmt.Errorf("%w: %s", live.ErrNoTTL, e.Checks[ref.name].Meta[metaRefused])
	}
	err := h.cfg.Registry.RenewCheck(r.Context(), ref.instance, ref.name, resultOf(state, output))
	if err == nil && state != critical {
		h.critical.reset(ref)
	}
	return err
}

// findCheck returns this node's check with the given ID. A default ID needs no catalog.
func (h *Handler) findCheck(ctx context.Context, checkID string) (checkRef, error) {
	if id, isDefault := strings.CutPrefix(checkID, defaultCheckPrefix); isDefault {
		e, err := h.cfg.Registry.Own(ctx, nativeID(id))
		if ref, found := checkOf(&e, checkID); err == nil && found {
			return ref, nil
		}
	}
	own, err := h.ownInstances()
	if err != nil {
		return checkRef{}, unavailable(err)
	}
	for _, in := range own {
		if ref, found := checkOf(&in.Entry, checkID); found {
			return ref, nil
		}
	}
	return checkRef{}, live.ErrNotRegistered
}

func checkOf(e *service.Entry, checkID string) (ref checkRef, found bool) {
	for _, c := range checksIn(e) {
		if c.id == checkID {
			return checkRef{e.ID, c.name}, true
		}
	}
	return ref, false
}

func (h *Handler) ownInstances() ([]*service.Instance, error) {
	catalog, err := h.cfg.Source.Catalog()
	if err != nil || catalog.Self() == nil {
		return nil, err
	}
	return catalog.InstancesOn(catalog.Self().ID), nil
}
