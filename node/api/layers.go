package api

// This file keeps the keys of layers, such as broadcasts and rings, out of the way of the state routes.

import (
	"fmt"
	"iter"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// hidden reports whether key belongs to a layer and prefix does not ask for such keys.
func hidden(key, prefix string) bool {
	return strings.HasPrefix(key, gossipstate.LayerPrefix) && !strings.HasPrefix(prefix+"/", gossipstate.LayerPrefix)
}

// withoutHidden leaves out the events of keys that are hidden from a watcher of prefix.
func withoutHidden(events iter.Seq2[replica.Event, error], prefix string) iter.Seq2[replica.Event, error] {
	return func(yield func(replica.Event, error) bool) {
		for e, err := range events {
			if !hidden(e.New.Key, prefix) && !yield(e, err) {
				return
			}
		}
	}
}

// checkWritable refuses a write to a key of a layer.
func checkWritable(key string) error {
	if !strings.HasPrefix(key, gossipstate.LayerPrefix) {
		return nil
	}
	e := problem(node.CodeReservedKey, fmt.Sprintf("keys under %s are written only by p2pnode itself", gossipstate.LayerPrefix), "choose another key")
	e.Key = clip(key)
	return e
}
