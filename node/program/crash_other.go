//go:build !linux

package program

// Only Linux can end the descendants of a program after the caller has died.

func tether(int) (release func()) { return func() {} }

func ownIdentity() string { return "" }

func killAbandoned(_, _ string) {}
