// Package bubble only supports tests. It makes tests that use testing/synctest bubbles safe under the race detector. A
// package with such tests imports it from a test file for its side effect.
//
// Not a supported API: it may change in any release.
package bubble
