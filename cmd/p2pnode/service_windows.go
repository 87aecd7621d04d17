package main

// becomeOwner does nothing, because there is no system service on Windows.
func becomeOwner(string) error { return nil }
