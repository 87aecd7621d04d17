package api

// This file keeps a plain import from bringing in the members of another network.

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// heldLines delays the lines of an export until one of their owners is known to the node. The lines of the topic members come first.
type heldLines struct {
	checker *replica.Import // nil once the export is known to be of this network
	room    int             // bytes
	take    func(line int, s *replica.Snapshot) error
	lines   []heldLine
}

type heldLine struct {
	number   int
	snapshot *replica.Snapshot
}

// add holds a line, or passes it on together with those that were held. It returns replica.ErrForeignExport if no known owner can follow.
func (h *heldLines) add(ctx context.Context, number int, s *replica.Snapshot) error {
	h.lines = append(h.lines, heldLine{number, s})
	if digest := s.Digest(); h.checker != nil {
		err := h.checker.CheckNetwork(ctx, digest.Owner)
		h.room -= gossipstate.Footprint(&digest)
		mayFollow := s.Topic() == gossipstate.Members && h.room > 0
		if errors.Is(err, replica.ErrForeignExport) && mayFollow {
			return nil
		} else if err != nil {
			return err
		}
	}
	lines := h.lines
	h.checker, h.lines = nil, nil
	for _, line := range lines {
		if err := h.take(line.number, line.snapshot); err != nil {
			return err
		}
	}
	return nil
}
