package main

// becomeOwner does nothing, because there is no system service on Windows.
func becomeOwner(string) error { return nil }

// shareWithGroupOf does nothing, for the same reason.
func shareWithGroupOf(_, _ string) error { return nil }
