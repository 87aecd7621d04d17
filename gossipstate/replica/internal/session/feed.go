// This file holds the frames of the feed stream, on which a member answers a reader.

package session

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/gossipstate/internal/policy"
	"github.com/p2pnode/p2pnode/gossipstate/internal/progress"
	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// Greeting is the member's first frame, in JSON.
type Greeting struct {
	Status string   `json:"status"`
	Peers  []string `json:"peers,omitempty"`  // multiaddrs of other members, with /p2p/
	Topics []string `json:"topics,omitempty"` // with StatusRefused: the published ones
	Limit  string   `json:"limit,omitempty"`  // with StatusFull: the Name of a readers.Limit; without one, the member lacks the topic

	TimeLimits bool `json:"time_limits,omitempty"` // the member forgets silent owners, and sends no reports
}

// The values of Greeting.Status. The stream continues only after StatusReader.
const (
	StatusReader  = "reader"
	StatusMember  = "member"  // the peer is a member, and must use the sync stream
	StatusFull    = "full"    // another member may serve it
	StatusRefused = "refused" // none of its topics is published
)

// ServeFeed returns the member's Framer of a feed stream, which reports its progress to ctx. Call Release at its end.
func ServeFeed(ctx context.Context, stream network.Stream, count func(direction string, n int)) (*Framer, error) {
	f, err := NewFramer(stream, "p2pnode.feed", policy.SyncTimeout, count)
	if err == nil {
		f.countsUnacked, f.onProgress = true, func(int) { progress.Note(ctx) }
	}
	return f, err
}

// ReadRequest reads and checks one frame of a reader, and returns its size.
func ReadRequest(f *Framer) (request wire.SyncFrame, size int, err error) {
	err = f.Read(func(b []byte) error {
		size = len(b)
		if request, err = wire.UnmarshalSyncFrame(b); err != nil || request.Wants == nil {
			return err
		}
		return syncer.CheckWants(request.Wants.Wants)
	})
	return request, size, err
}

// AskFeed sends a reader's hello.
func (s *Session) AskFeed() (g Greeting, err error) {
	hello := &wire.SyncHello{Paced: true}
	for _, name := range s.node.Topics() {
		hello.Topics = append(hello.Topics, wire.SyncSummary{Topic: name})
	}
	if err := s.Send(&wire.SyncFrame{Hello: hello}); err != nil {
		return g, err
	}
	err = s.Framer.Read(func(b []byte) error { return json.Unmarshal(b, &g) })
	return g, err
}

// ReadFeed follows a greeting with StatusReader. It fetches the public lists, and then the published topics.
func (s *Session) ReadFeed(ctx context.Context) error {
	if err := s.runHellos(ctx, syncer.GreetFeed(s.Sync)); err != nil {
		return err
	}
	m := syncer.ReadFeed(s.Sync)
	err := s.run(ctx, m)
	if err != nil && m.Topic() != wire.Members {
		return fmt.Errorf("topic %s: %w", m.Topic(), err)
	}
	return err
}
