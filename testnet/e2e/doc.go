// Package e2e holds the end-to-end tests and benchmarks, which run real p2pnode processes. docs/internals/testing.md describes them.
//
// Not a supported API: it may change in any release.
package e2e
