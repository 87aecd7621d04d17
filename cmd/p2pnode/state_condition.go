package main

import (
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/node/api"
)

// writeCondition holds the flags of a conditional write.
type writeCondition struct {
	version uint64
	etag    string
	absent  bool
}

// addFlags adds --if-version and --if-match. verb is what the command does to the key.
func (w *writeCondition) addFlags(f *pflag.FlagSet, verb string) {
	f.Uint64Var(&w.version, "if-version", 0, verb+" only if the key is at this version")
	f.Var((*nonEmpty)(&w.etag), "if-match", verb+" only if the key holds the write with this `ETAG`, which 'state get --json' prints")
}

// apply sets the condition in o.
func (w *writeCondition) apply(f *pflag.FlagSet, o *api.WriteOptions) error {
	versioned := f.Changed("if-version")
	switch {
	case w.absent && versioned:
		return usageError("--if-absent and --if-version are mutually exclusive")
	case w.absent && w.etag != "":
		return usageError("--if-absent and --if-match are mutually exclusive")
	case versioned && w.etag != "":
		return usageError("--if-version and --if-match are mutually exclusive")
	case w.absent || versioned:
		o.IfVersion = &w.version
	}
	o.IfMatch = w.etag
	return nil
}
