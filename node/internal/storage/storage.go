// Package storage reports on the data directory, and keeps in it the changes that were made to the configuration at run time. The
// directory "" stands for a node in memory.
package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Feature reports on the disk of dir. damaged is set if the store was found damaged at startup.
func Feature(rep *replica.Replica, dir string, damaged *store.CorruptError) feature.Feature {
	return feature.Feature{
		Report: func(ctx context.Context, r *feature.Report) error {
			s, err := rep.Storage(ctx)
			r.AddProblems(storageProblems(dir, s)...)
			c := DiskCheck(dir, s.Fault)
			if damaged != nil {
				p := feature.Fail("store-corrupt", damaged.Error(), "p2pnode errors store-corrupt")
				if r.AddProblems(p); c.Status == feature.CheckOK {
					c.Status, c.Detail, c.Hint = feature.CheckWarn, p.Detail, p.Hint
				}
			}
			r.Add(c)
			return err
		},
		Ready: func(ctx context.Context, r *feature.Report) error {
			s, err := rep.Storage(ctx)
			r.Add(DiskCheck(dir, s.Fault))
			return err
		},
	}
}

// minFree is the free disk space below which the check warns (guess). The state file grows by at most 16 MiB at a time.
const minFree = 256 << 20

// fullBelow is the free disk space below which the disk counts as full, since a large value no longer fits. Small writes may still succeed
// on the store's spare pages, so their success does not show that space was freed.
const fullBelow = 128 << 10

// DiskCheck checks the free disk space. fault is the error of the last write of this node's own state, or nil.
func DiskCheck(dir string, fault error) feature.Check {
	if dir == "" {
		return feature.Check{Name: "storage", Status: feature.CheckOK, Detail: "in memory; nothing is stored"}
	}
	free, total, err := diskSpace(dir)
	c := feature.Check{Name: "storage", Status: feature.CheckOK, Detail: fmt.Sprintf("%s free of %s", feature.FormatBytes(free), feature.FormatBytes(total))}
	if err == nil && free < fullBelow {
		fault = syscall.ENOSPC
	}
	switch {
	case fault != nil:
		e := WriteError(dir, fault)
		c.Status, c.Code, c.Detail, c.Hint = feature.CheckFail, e.Code, e.Detail, e.Hint
	case errors.Is(err, errors.ErrUnsupported):
		c.Detail = "the last write reached the disk"
	case err != nil:
		c.Status, c.Code, c.Detail = feature.CheckFail, "store-unreadable", err.Error()
	case free < minFree:
		c.Status, c.Detail, c.Hint = feature.CheckWarn, c.Detail+" (less than "+feature.FormatBytes(minFree)+")", "free some space"
	}
	return c
}

// storageProblems reports a full disk, or a failure to write this node's own state to disk.
func storageProblems(dir string, s replica.Storage) []feature.Problem {
	if free, _, err := diskSpace(dir); err == nil && free < fullBelow {
		s.Fault = syscall.ENOSPC
	}
	if s.Fault == nil || errors.Is(s.Fault, store.ErrClosed) { // ErrClosed: the node is stopping
		return nil
	}
	e := WriteError(dir, s.Fault)
	return []feature.Problem{feature.Fail(e.Code, e.Detail, e.Hint)}
}

// WriteError explains why a running node could not write to dir.
func WriteError(dir string, fault error) *feature.Error {
	if errno.Is(fault, syscall.ENOSPC) {
		return feature.NewError("disk-full", fault, fmt.Sprintf("no space left in %s; the node keeps running but rejects writes", dir),
			"free some space; after a rejected write the node checks the disk again every few seconds")
	}
	return feature.NewError("store-unreadable", fault, fmt.Sprintf("cannot write to %s: %v; the node keeps running but rejects writes", dir, fault),
		"check that the disk is healthy and not mounted read-only; if the error persists, restart the node")
}

// StoreChanges writes changes as JSON to a file in the data directory, or removes the file if there are none.
func StoreChanges(dir, file string, changes any, some bool) error {
	if dir == "" {
		return nil
	}
	text, err := json.Marshal(changes)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, file)
	if some {
		err = atomicfile.Write(path, append(text, '\n'))
	} else if err = os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err == nil {
		err = atomicfile.SyncDir(dir)
	}
	if err != nil {
		return WriteError(dir, err)
	}
	return nil
}

// LoadChanges reads what StoreChanges wrote, and reports whether there is such a file.
func LoadChanges(dir, file string, changes any) (found bool, _ error) {
	if dir == "" {
		return false, nil
	}
	text, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil {
		return !errors.Is(err, fs.ErrNotExist), err
	}
	return true, json.Unmarshal(text, changes)
}
