// This file holds one member's keys, and the messages that read and write them.

package main

import (
	"maps"
	"slices"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/ring"
)

type item struct {
	Key, Value []byte
	Written    int64 // Unix nanoseconds; the later write wins, so a copy never undoes a newer write
}

type request struct {
	Put  []item
	Get  [][]byte
	Copy []ring.Partition
}

type response struct {
	Items  []item
	Copied []ring.Partition // the requested partitions that Items holds in full; the others are refused
}

type store struct {
	mu    sync.Mutex
	items map[ring.Partition]map[string]item
	held  map[ring.Partition]bool // the partitions that this member has copied and not lost since
}

func newStore() *store {
	return &store{items: map[ring.Partition]map[string]item{}, held: map[ring.Partition]bool{}}
}

func (s *store) apply(req request) (resp response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// A write is accepted for any partition, because the writer may know of a change that this member has not seen yet.
	for _, it := range req.Put {
		p := ring.PartitionOf(it.Key)
		if s.items[p] == nil {
			s.items[p] = map[string]item{}
		}
		if it.Written >= s.items[p][string(it.Key)].Written {
			s.items[p][string(it.Key)] = it
		}
	}
	for _, key := range req.Get {
		if it, ok := s.items[ring.PartitionOf(key)][string(key)]; ok {
			resp.Items = append(resp.Items, it)
		}
	}
	for _, p := range req.Copy {
		if s.held[p] {
			resp.Items, resp.Copied = slices.AppendSeq(resp.Items, maps.Values(s.items[p])), append(resp.Copied, p)
		}
	}
	return resp
}

func (s *store) hold(partitions []ring.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range partitions {
		s.held[p] = true
	}
}

func (s *store) drop(partitions []ring.Partition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range partitions {
		delete(s.items, p)
		delete(s.held, p)
	}
}

// size returns the number of keys.
func (s *store) size() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, items := range s.items {
		n += len(items)
	}
	return n
}
