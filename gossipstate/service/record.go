// This file holds what a node publishes about an instance, and how that changes.

package service

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	// Prefix, followed by the ID of an instance, is the key of its Record. Followed by the name of a service, it is the prefix of the
	// write rule for that name.
	Prefix = gossipstate.LayerPrefix + "service/"
	// MaintenanceKey exists while all instances of its owner are in maintenance. Its value is the reason.
	MaintenanceKey = Prefix + "_maintenance"
)

// Entry is an instance as its owner describes it. Definition documents the first fields. Tags, Meta, Output and Reason are arbitrary text.
type Entry struct {
	Name    string            `json:"name"`
	ID      string            `json:"-"`
	Port    int               `json:"port"`
	Address string            `json:"address,omitempty"`
	Tags    []string          `json:"tags,omitempty"`
	Meta    map[string]string `json:"meta,omitempty"`

	DualStack bool `json:"dual_stack,omitempty"`

	Configured  bool   `json:"configured,omitempty"` // it comes from the owner's configuration
	Check       string `json:"check,omitempty"`      // http, tcp, command, ttl or several; "" for none
	Failing     bool   `json:"failing,omitempty"`
	Pending     bool   `json:"-"`                 // the owner's present process has not finished a check yet; Failing is set too
	Warning     bool   `json:"warning,omitempty"` // the check's result is a Warning; Failing takes precedence
	Output      string `json:"output,omitempty"`  // why the check began to fail or to warn
	Maintenance bool   `json:"maintenance,omitempty"`
	Reason      string `json:"reason,omitempty"` // for the maintenance

	// Checks are all checks of an instance that has Definition.Checks, by their names in Definition.EachCheck.
	Checks map[string]Record `json:"checks,omitempty"`
}

func (e *Entry) equal(o *Entry) bool {
	return e.Name == o.Name && e.ID == o.ID && e.Port == o.Port && e.Address == o.Address && e.DualStack == o.DualStack &&
		slices.Equal(e.Tags, o.Tags) && maps.Equal(e.Meta, o.Meta) && e.Configured == o.Configured &&
		e.Check == o.Check && e.Failing == o.Failing && e.Pending == o.Pending && e.Warning == o.Warning && e.Output == o.Output &&
		e.Maintenance == o.Maintenance && e.Reason == o.Reason && maps.EqualFunc(e.Checks, o.Checks, Record.Equal)
}

// Record is the value of an instance's key. The zero value means no instance.
type Record struct {
	Entry
	// Checked is the owner's generation in which the check had this result, or 0 if it has had none.
	Checked gossipstate.Generation `json:"checked,omitempty,string"`

	// The check of a registered instance, from which its owner resumes after a restart. A configured one does not publish its check.
	Target     string `json:"target,omitempty"`
	IntervalMS uint32 `json:"interval_ms,omitempty"`
	TimeoutMS  uint32 `json:"timeout_ms,omitempty"`
	TTLMS      uint32 `json:"ttl_ms,omitempty"`
	Rise       int    `json:"rise,omitempty"`
	Fall       int    `json:"fall,omitempty"`
	WarnAfter  int    `json:"warn_after,omitempty"`
	Sealed     []byte `json:"sealed,omitempty"` // the private settings of an HTTP check, which only the owner can decrypt
}

// Equal reports whether two records have the same content.
func (r Record) Equal(o Record) bool {
	return r.equal(&o.Entry) && r.Checked == o.Checked && r.Target == o.Target &&
		r.IntervalMS == o.IntervalMS && r.TimeoutMS == o.TimeoutMS && r.TTLMS == o.TTLMS &&
		r.Rise == o.Rise && r.Fall == o.Fall && r.WarnAfter == o.WarnAfter && slices.Equal(r.Sealed, o.Sealed)
}

// Encode returns the value for the key Prefix + r.ID.
func (r Record) Encode() []byte {
	value, _ := json.Marshal(r) // every field has a JSON form
	return value
}

// Decode reads and validates the value of the key Prefix + id.
func Decode(id string, value []byte) (Record, error) {
	r := Record{ID: id}
	if err := json.Unmarshal(value, &r); err != nil {
		return Record{}, err
	}
	if err := cmp.Or(r.validate(), r.readChecks()); err != nil {
		return Record{}, err
	}
	return r, nil
}

// validate ignores r.Checks.
func (r Record) validate() error {
	r.Checks = nil
	return cmp.Or(CheckName("id", r.ID), r.Definition().Validate(), CheckName("check", cmp.Or(r.Check, "none")),
		checkNote("output", r.Output), CheckReason(r.Reason))
}

// Definition returns the published part of the instance's definition. It never has a command.
func (r Record) Definition() Definition {
	d := Definition{
		Name: r.Name, ID: r.ID, Port: r.Port, Address: r.Address, DualStack: r.DualStack, Tags: r.Tags, Meta: r.Meta,
	}
	if len(r.Checks) > 0 {
		d.Checks = map[string]Definition{}
		for name, c := range r.Checks {
			d.Checks[name] = c.Definition()
		}
		delete(d.Checks, "")
	}
	switch r = r.CheckNamed(""); r.Check {
	case "http":
		d.CheckHTTP = r.Target
	case "tcp":
		d.CheckTCP = r.Target
	case "ttl":
		d.CheckTTL = time.Duration(r.TTLMS) * time.Millisecond
	default:
		return d
	}
	d.Rise, d.Fall, d.WarnAfter = r.Rise, r.Fall, r.WarnAfter
	d.Interval, d.Timeout = time.Duration(r.IntervalMS)*time.Millisecond, time.Duration(r.TimeoutMS)*time.Millisecond
	return d
}

// Redefined returns the record that follows r when the instance gets the definition d, which must be valid and have its defaults.
// Maintenance continues. So does the check's result if the address and port stay, so that an update does not interrupt a service.
func (r Record) Redefined(d Definition, configured bool) Record {
	next := Record{
		Name: d.Name, ID: d.ID, Port: d.Port, Address: d.Address, DualStack: d.DualStack, Tags: d.Tags, Meta: d.Meta,
		Configured: configured, Check: cmp.Or(d.checks()...), Maintenance: r.Maintenance, Reason: r.Reason}
	if len(d.Checks) > 0 {
		return next.withChecks(r.redefinedChecks(d, configured))
	}
	if !configured {
		next.Target, next.Rise, next.Fall, next.WarnAfter = d.CheckHTTP+d.CheckTCP, d.Rise, d.Fall, d.WarnAfter
		next.TTLMS = uint32(d.CheckTTL.Milliseconds())
		next.IntervalMS, next.TimeoutMS = uint32(d.Interval.Milliseconds()), uint32(d.Timeout.Milliseconds())
	}
	if r = r.CheckNamed(""); next.Check != "" && next.Port == r.Port && next.Address == r.Address {
		next.Checked, next.Failing, next.Warning, next.Output = r.Checked, r.Failing, r.Warning, r.Output
	}
	return next
}

// Warning is the result of a check that reports a problem, but leaves its instance healthy.
type Warning struct{ Cause error }

func (w Warning) Error() string { return w.Cause.Error() }

// Fails reports whether the result of a check is neither nil nor a Warning.
func Fails(result error) bool { return result != nil && !errors.As(result, new(Warning)) }

// WithResult returns r with the result of a check in the owner's generation g. result is nil if the check passed.
func (r Record) WithResult(g gossipstate.Generation, result error) Record {
	r.Checked, r.Failing, r.Warning, r.Output = g, Fails(result), errors.As(result, new(Warning)), ""
	if result != nil {
		text := result.Error()
		r.Output = strings.ToValidUTF8(text[:min(len(text), maxNote)], "")
	}
	return r
}

// At returns the entry as readers see it while the owner is in generation g. The result of an earlier process does not count: a machine
// that has rebooted may not have started the service yet, and a node that was downgraded runs no checks.
func (r Record) At(g gossipstate.Generation) Entry {
	return r.MapChecks(func(_ string, c Record) Record {
		if c.Checked < g {
			c.Pending, c.Failing, c.Output = true, true, "waiting for the first check"
		}
		return c
	}).Entry
}
