// This file holds the application that runs on the voter group.

package consensus

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
)

// service is the group's application. It has no state and accepts no requests.
type service struct{}

func newService() *service { return &service{} }

func (*service) bind(*group.Group)                       {}
func (*service) run(context.Context, *group.Group) error { return nil }
func (s *service) NewMachine(bool) group.StateMachine    { return s }
func (*service) Lead(context.Context, *group.Leader)     {}
func (*service) Apply(uint64, []byte) any                { return nil }
func (*service) Recover(uint64)                          {}
func (*service) Compact(uint64)                          {}
func (*service) Snapshot() []byte                        { return nil }
func (*service) Restore([]byte) error                    { return nil }

func (*service) Handle(context.Context, group.Request) ([]byte, error) {
	return nil, errors.ErrUnsupported
}
