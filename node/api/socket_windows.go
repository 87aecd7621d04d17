package api

import "errors"

// restrictSocket fails: on Windows a socket inherits the access control list of its directory.
func restrictSocket(uintptr) error { return errors.ErrUnsupported }
