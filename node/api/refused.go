package api

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// maxRefusers is how many members an error names.
const maxRefusers = 16

// nameRefusers adds to e, the error of a write that too few members confirmed, those that have no room for this node's state.
func (s *Server) nameRefusers(ctx context.Context, e *Error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // the time for waiting is over
	defer cancel()
	room, err := s.node.Replica().Room(ctx)
	if err != nil || len(room.RefusedBy) == 0 {
		return
	}
	var names []string
	for _, m := range room.RefusedBy[:min(len(room.RefusedBy), maxRefusers)] {
		name := text(m.ID)
		if m.Name != "" {
			name = m.Name
		}
		names = append(names, name)
		e.Lines = append(e.Lines, fmt.Sprintf("%s: state.max_memory = %d MiB", text(m.ID), m.Limit>>20))
	}
	if more := len(room.RefusedBy) - len(names); more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	e.Detail += "; refused because state.max_memory is full at " + strings.Join(names, ", ")
	e.Hint = "raise state.max_memory on those members, or delete keys that are no longer needed; the members then catch up automatically"
}
