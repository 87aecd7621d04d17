//go:build !linux && !darwin

// This file holds the fallback for platforms without statfs.

package storage

import "errors"

// diskSpace is not supported on this platform.
func diskSpace(string) (free, total uint64, err error) { return 0, 0, errors.ErrUnsupported }
