// This file holds the methods that change this node's instances.

package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/deep"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

var (
	// ErrNotRegistered means that this node has no instance with the given ID.
	ErrNotRegistered = errors.New("this node has no such instance")
	// ErrConfigured means that only a change of the configuration can replace or remove the instance.
	ErrConfigured = errors.New("the instance is defined in this node's configuration")
	// ErrNotAllowed means that other nodes ignore this node's instances of the service.
	ErrNotAllowed = errors.New("the access list does not allow this node to offer the service")
	// ErrNoTTL means that the instance has no check that can be renewed.
	ErrNoTTL = errors.New("the instance has no TTL check")
	// ErrTooMany means that this node would have more than service.MaxInstances instances.
	ErrTooMany = fmt.Errorf("a node can offer at most %d instances", service.MaxInstances)
)

// firstCheckWait is how long Register waits for the result of a new check (guess).
const firstCheckWait = time.Second

// Register offers an instance, or replaces the one with the same ID. It lasts until Deregister, also across restarts. Every member can
// read the definition, except for an HTTP check's headers, TLS settings, and the credentials and query of its URL.
// Register returns when the instance is on disk and in this node's catalog, and waits up to 1 s
// for the first result of its check.
//
// Errors: *service.FieldError, ErrConfigured, ErrNotAllowed, ErrTooMany and those of replica.Topic.Write.
func (s *Services) Register(ctx context.Context, d service.Definition) error {
	return s.Redefine(ctx, cmp.Or(d.ID, d.Name), func(service.Definition) (service.Definition, error) {
		return d, nil
	})
}

// Redefine is like Register, but derives the definition of the instance id from its present one, with no other change
// in between. edit gets the zero Definition if there is none, and must not call s. Its error is returned.
func (s *Services) Redefine(
	ctx context.Context, id string, edit func(service.Definition) (service.Definition, error),
) error {
	if edit == nil {
		return errors.New("the edit of the definition is nil")
	}
	var started checkSet
	err := s.change(ctx, func(ctx context.Context, r *registry) error {
		old := r.own.get(id)
		d, err := edit(deep.Copy(s.sealer.definition(old).WithDefaults()))
		if err != nil {
			return err
		}
		d = deep.Copy(d)
		d.ID = id
		if err := cmp.Or(d.Validate(), checkRegistered(d)); err != nil {
			return err
		}
		switch _, configured := r.configured[d.ID]; {
		case configured:
			return ErrConfigured
		case !s.mayOffer(s.self(), d.Name):
			return ErrNotAllowed
		case old.ID == "" && len(r.own.byID) >= service.MaxInstances:
			return ErrTooMany
		}
		err = r.write(ctx, r.put(s.sealer.registered(old, d.WithDefaults()))...)
		if err == nil {
			_, started = r.checked(ctx, d.ID)
		}
		return err
	})
	if err != nil || len(started) == 0 {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, firstCheckWait)
	defer cancel()
	for _, c := range started {
		_ = s.await(waiting, c.ran) // a later result is published when it arrives
	}
	// The instance is registered even if this fails, and the registry retries.
	_ = s.change(ctx, func(ctx context.Context, r *registry) error { return r.reconcile(ctx) })
	return nil
}

// checkRegistered rejects a command, and a CA file that is of no use.
func checkRegistered(d service.Definition) error {
	if len(d.CheckCommand) > 0 {
		return &service.FieldError{Field: "check_command", Value: fmt.Sprintf("%q", d.CheckCommand), Want: "only the node's configuration can set it"}
	}
	for _, c := range d.EachCheck() {
		if _, err := loadCAs(c.CheckCAFile); err != nil {
			return &service.FieldError{Field: "check_ca_file", Value: strconv.Quote(c.CheckCAFile), Want: err.Error()}
		}
	}
	return nil
}

// Renew reports to the TTL check of an instance, and restarts its time. failure is nil, or a service.Warning, if the instance is
// healthy; all members see its text. Only a change of the status is written. Errors: ErrNotRegistered, ErrNoTTL, replica.ErrStopped
// and that of ctx.
func (s *Services) Renew(ctx context.Context, id string, failure error) error {
	return s.RenewCheck(ctx, id, "", failure)
}

// RenewCheck is Renew for the check with the given name in service.Definition.Checks.
func (s *Services) RenewCheck(ctx context.Context, id, name string, failure error) error {
	return s.change(ctx, func(ctx context.Context, r *registry) error {
		if r.own.byID[id] == nil {
			return ErrNotRegistered
		}
		_, running := r.checked(ctx, id)
		c := running[name]
		if c == nil || c.CheckTTL == 0 {
			return ErrNoTTL
		}
		taken := make(chan struct{})
		select {
		case c.renewals <- renewal{failure, taken}:
			<-taken
		case <-ctx.Done():
			return replica.ErrStopped
		}
		_ = r.reconcile(ctx) // Unpublished reports it
		return nil
	})
}

// Deregister removes a registered instance. Errors: ErrNotRegistered, ErrConfigured and those of replica.Topic.Write.
func (s *Services) Deregister(ctx context.Context, id string) error {
	return s.change(ctx, func(ctx context.Context, r *registry) error {
		if _, configured := r.configured[id]; configured {
			return ErrConfigured
		}
		if r.own.byID[id] == nil {
			return ErrNotRegistered
		}
		return r.write(ctx, gossipstate.Mutation{Key: service.Prefix + id, Delete: true})
	})
}

// SetMaintenance makes an instance unhealthy whatever its check reports, or ends that. The ID "" selects a separate switch for the whole
// node, which also covers later instances. Both survive restarts. reason is optional.
//
// Errors: *service.FieldError, ErrNotRegistered and those of replica.Topic.Write.
func (s *Services) SetMaintenance(ctx context.Context, id string, on bool, reason string) error {
	if !on {
		reason = ""
	}
	if err := service.CheckReason(reason); err != nil {
		return err
	}
	return s.change(ctx, func(ctx context.Context, r *registry) error {
		switch record := r.own.get(id); {
		case record.ID != "":
			record.Maintenance, record.Reason = on, reason
			return r.write(ctx, r.put(record)...)
		case id != "":
			return ErrNotRegistered
		case r.own.maintenance == on && r.own.reason == reason:
			return nil
		}
		return r.write(ctx, gossipstate.Mutation{Key: service.MaintenanceKey, Value: []byte(reason), Delete: !on})
	})
}

// Configure replaces Config.Configured. A configured instance replaces a registered one with the same ID, may have a CheckCommand, and
// keeps the details of its check private. A write that fails is retried, and Unpublished reports it meanwhile.
//
// After an error nothing has changed: *service.FieldError, ErrTooMany, replica.ErrStopped and that of ctx.
func (s *Services) Configure(ctx context.Context, all []service.Definition) error {
	configured, err := byID(deep.Copy(all))
	if err != nil {
		return err
	}
	return s.change(ctx, func(ctx context.Context, r *registry) error {
		r.configured = configured
		r.markAllDirty()
		_ = r.reconcile(ctx)
		return nil
	})
}

// byID validates definitions, and returns them with their defaults.
func byID(all []service.Definition) (map[string]service.Definition, error) {
	if len(all) > service.MaxInstances {
		return nil, ErrTooMany
	}
	defined := make(map[string]service.Definition, len(all))
	for _, d := range all {
		if err := d.Validate(); err != nil {
			return nil, err
		}
		d = d.WithDefaults()
		if _, taken := defined[d.ID]; taken {
			return nil, &service.FieldError{Field: "id", Value: strconv.Quote(d.ID), Want: "is used by two instances"}
		}
		defined[d.ID] = d
	}
	return defined, nil
}

// Own returns this node's instance with the given ID, even before the node has synced. Errors: ErrNotRegistered, replica.ErrStopped and
// that of ctx.
func (s *Services) Own(ctx context.Context, id string) (e service.Entry, err error) {
	err = s.registry.do(ctx, func(ctx context.Context, r *registry) error {
		if r.own.byID[id] == nil {
			return ErrNotRegistered
		}
		e = r.own.entry(r.announced.amend(r.own.get(id), r.generation, time.Now()), r.generation)
		return nil
	})
	return deep.Copy(e), err
}

// Unpublished returns the reason why other nodes do not see this node's instances as they are, or nil. It wraps ErrNotAllowed,
// ErrTooMany or an error of replica.Topic.Write.
func (s *Services) Unpublished() error {
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	var ignored []string
	for _, d := range s.registry.own.byID {
		if !s.mayOffer(s.self(), d.Name) {
			ignored = append(ignored, d.Name)
		}
	}
	if len(ignored) > 0 {
		return fmt.Errorf("%w %s", ErrNotAllowed, slices.Min(ignored))
	}
	return s.registry.failure
}

// change runs f in the registry, and waits until the catalog shows its writes.
func (s *Services) change(ctx context.Context, f func(context.Context, *registry) error) error {
	err := s.registry.do(ctx, f)
	if err == nil {
		_ = s.reader.awaitOwn(ctx) // the change is made, even if ctx ends now
	}
	return err
}
