// This file suspends the handlers of a topic while the node is not on it.

package handler

import (
	"context"
	"slices"
	"sync"
)

// topicSwitch tells a handler that its topic was joined, or is about to be left.
type topicSwitch struct {
	joined bool
	done   chan struct{} // closed when the handler has fixed its starting point, or has stopped
}

// SetJoined suspends the state and broadcast handlers of a topic before the replica leaves it, or resumes them after it has joined.
// When it returns, later changes trigger them only if joined is true. It waits until Run has been called.
func (s *Set) SetJoined(topic string, joined bool) {
	for _, h := range s.all() {
		if h.cfg.Topic != topic {
			continue
		}
		change := topicSwitch{joined, make(chan struct{})}
		select {
		case h.switches <- change:
			<-change.done
		case <-h.ended:
		}
	}
}

// followWhileJoined runs follow whenever the node is on the handler's topic.
func (h *handler) followWhileJoined(ctx context.Context, started func()) error {
	defer close(h.ended)
	joined := h.cfg.Topic == "" || slices.Contains(h.o.Replica.Topics(), h.cfg.Topic)
	for {
		change, err := h.followUntilSwitch(ctx, joined, started)
		if change == nil {
			return err
		}
		joined, started = change.joined, sync.OnceFunc(func() { close(change.done) })
	}
}

// followUntilSwitch returns the next switch, or nil if the handler has ended first.
func (h *handler) followUntilSwitch(ctx context.Context, joined bool, started func()) (*topicSwitch, error) {
	defer started()
	var following sync.WaitGroup
	defer following.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	if joined {
		following.Go(func() { ended <- h.follow(ctx, started) })
	} else {
		h.log.Warn("a handler is suspended until the node joins its topic again", "topic", h.cfg.Topic)
		started()
	}
	select {
	case change := <-h.switches:
		return &change, nil
	case err := <-ended:
		return nil, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
