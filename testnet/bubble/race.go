//go:build race

package bubble

// Raced reports whether the race detector is enabled, which makes tests about ten times slower.
const Raced = true
