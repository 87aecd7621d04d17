// Package cache provides an LRU cache behind an interface. A package that can reach a generic struct through the fields of an
// imported type compiles all methods of that struct again, so the types that node.Node holds must not name the cache's own type.
package cache

import lru "github.com/hashicorp/golang-lru/v2"

// LRU holds the most recently used entries. It is safe for concurrent use.
type LRU[K comparable, V any] interface {
	Add(K, V) (evicted bool)
	Get(K) (V, bool)
	Peek(K) (V, bool) // does not count as a use
	Contains(K) bool  // likewise
	Remove(K) (present bool)
	Values() []V // least recently used first
}

// New returns a cache for size entries. It panics if size is below 1.
func New[K comparable, V any](size int) LRU[K, V] {
	c, err := lru.New[K, V](size)
	if err != nil {
		panic(err)
	}
	return c
}
