// This file holds instances with several checks.
//
// Each check is defined, stored and run like the only check of an instance. The record's own fields sum them up, so a
// reader that knows only one check still lists the instance as healthy only if all pass.

package service

import (
	"cmp"
	"maps"
	"math"
	"slices"
)

const (
	severalChecks = "several" // Entry.Check of an instance with Checks
	maxChecks     = 16        // in Definition.Checks; guess
)

// EachCheck returns one definition of the instance for each of its checks: those of Checks by their names, and that of
// d's own fields by the name "".
func (d Definition) EachCheck() map[string]Definition {
	all := make(map[string]Definition, len(d.Checks)+1)
	for name, c := range d.Checks {
		c.Name, c.ID, c.Port, c.Address = d.Name, d.ID, d.Port, d.Address
		all[name] = c
	}
	if len(d.checks()) > 0 {
		d.Tags, d.Meta, d.Checks = nil, nil, nil
		all[""] = d
	}
	return all
}

func (d Definition) validateChecks() error {
	if len(d.Checks) > maxChecks {
		return expect(false, "checks", len(d.Checks), "must be at most 16")
	}
	each := d.EachCheck()
	for _, name := range slices.Sorted(maps.Keys(d.Checks)) {
		c := each[name]
		if len(c.Checks) > 0 || len(c.checks()) == 0 || len(c.CheckCommand) > 0 {
			return expect(false, "checks", name, "must be one check by HTTP, TCP or TTL")
		}
		if err := cmp.Or(CheckName("checks", name), c.Validate()); err != nil {
			return err
		}
	}
	return nil
}

// CheckNamed returns the record of one check, by its name in Definition.EachCheck. Its Check is "" if there is none.
func (r Record) CheckNamed(name string) Record {
	if name == "" && len(r.Checks) == 0 {
		return r
	}
	return r.Checks[name]
}

// MapChecks returns r with the record of each check replaced by the result of f. It does not modify r.
func (r Record) MapChecks(f func(name string, check Record) Record) Record {
	switch {
	case r.Check == "":
		return r
	case len(r.Checks) == 0:
		return f("", r)
	}
	checks := make(map[string]Record, len(r.Checks))
	for _, name := range slices.Sorted(maps.Keys(r.Checks)) {
		checks[name] = f(name, r.Checks[name])
	}
	return r.withChecks(checks)
}

// withChecks returns r with checks and their sum.
func (r Record) withChecks(checks map[string]Record) Record {
	r.Check, r.Checks = severalChecks, checks
	r.Checked, r.Failing, r.Pending, r.Warning, r.Output = math.MaxUint64, false, false, false, ""
	for _, name := range slices.Sorted(maps.Keys(checks)) {
		c := checks[name]
		if c.Failing && !r.Failing {
			r.Output = "" // the cause of a failure replaces that of a warning
		}
		r.Checked, r.Output = min(r.Checked, c.Checked), cmp.Or(r.Output, c.Output)
		r.Failing, r.Pending, r.Warning = r.Failing || c.Failing, r.Pending || c.Pending, r.Warning || c.Warning
	}
	return r
}

// redefinedChecks returns the records of the checks of d, each of which continues from that of r with the same name.
func (r Record) redefinedChecks(d Definition, configured bool) map[string]Record {
	checks := map[string]Record{}
	for name, c := range d.EachCheck() {
		old := r.CheckNamed(name)
		old.Maintenance, old.Reason = false, ""
		checks[name] = old.Redefined(c, configured)
	}
	return checks
}

// readChecks validates the checks of a record that was just decoded, and gives them its ID.
func (r *Record) readChecks() error {
	if len(r.Checks) > maxChecks+1 {
		return expect(false, "checks", len(r.Checks), "must be at most 17")
	}
	for name, c := range r.Checks {
		c.ID = r.ID
		err := cmp.Or(CheckName("checks", cmp.Or(name, "main")), c.validate(),
			expect(len(c.Checks) == 0, "checks", name, "must not have checks itself"))
		if err != nil {
			return err
		}
		r.Checks[name] = c
	}
	return nil
}
