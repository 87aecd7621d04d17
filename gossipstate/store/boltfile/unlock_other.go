//go:build !unix || aix || android || solaris

package boltfile

import "os"

// unlock does nothing, because on these systems f.Close releases bbolt's lock.
func unlock(*os.File) error { return nil }
