package fleet

// This file records the key watches. Each process of this version has one for each of its topics.

import (
	"context"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

// watcher follows one topic on one process. The fleet's mutex guards watch and err.
type watcher struct {
	watch *Watch // since the latest snapshot
	err   error  // that has ended the stream
	stop  func()
}

func (f *fleet) startWatcher(m *machine, topic string) {
	ctx, cancel := context.WithCancel(f.t.Context())
	done := make(chan struct{})
	w := &watcher{stop: func() { cancel(); <-done }}
	m.process.watchers[topic] = w
	begin := func() {
		w.watch = &Watch{Node: m.name, Topic: topic}
		f.history.Watches = append(f.history.Watches, w.watch)
	}
	f.locked(begin)
	go func() {
		defer close(done)
		options := api.WatchOptions{Prefix: keyPrefix, Initial: true}
		for e, err := range m.client.WithTopic(topic).WatchState(ctx, options) {
			f.locked(func() {
				switch w.err = err; e.Kind {
				case api.EventGap:
					begin()
				case api.EventPut:
					put := KeyChange{time.Now(), e.Value.Key, string(e.Value.Value), e.Cause}
					w.watch.Changes = append(w.watch.Changes, put)
				case api.EventDel:
					w.watch.Changes = append(w.watch.Changes, KeyChange{time.Now(), e.Value.Key, "", e.Cause})
				}
			})
		}
	}()
}

// checkWatcher verifies that a program which follows the watch has the right keys.
func (f *fleet) checkWatcher(w *watcher, settled time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	name := "the watch on " + w.watch.Node
	if w.err != nil {
		return fmt.Errorf("%s has ended: %w", name, w.err)
	}
	return f.history.CheckKeys(KeyRead{
		Node: name, Topic: w.watch.Topic, Settled: settled, End: time.Now(), Values: w.watch.Values(),
	})
}
