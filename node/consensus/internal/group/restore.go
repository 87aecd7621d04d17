// This file holds what the restore of a backup needs from the group: indexes above those of the saved group, and a call to one voter.

package group

import (
	"context"
	"encoding/binary"

	"github.com/libp2p/go-libp2p/core/peer"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	// entryAbove is the kind of entry in which a floor of 8 bytes precedes a command. A voter that does not know the kind stops, rather
	// than skip the command and diverge.
	entryAbove  = 16
	aboveHeader = 1 + 8

	// floorMargin is how far the index jumps beyond a floor, since the saved group may have committed more entries after its backup.
	floorMargin = 1 << 32
)

// ProposeAbove is like Propose, but the command and all later ones get indexes above floor.
func (l *Leader) ProposeAbove(ctx context.Context, floor uint64, command []byte) (any, error) {
	return l.proposeEntry(ctx, binary.BigEndian.AppendUint64([]byte{entryAbove}, floor), command)
}

func hasFloor(e *raftpb.Entry) bool {
	return e.GetType() == raftpb.EntryNormal && len(e.GetData()) >= aboveHeader && e.GetData()[0] == entryAbove
}

// applyAbove executes the data of an entry of the kind entryAbove.
func (m *machine) applyAbove(data []byte) any {
	if floor := binary.BigEndian.Uint64(data[1:]); m.base+m.applied <= floor {
		m.base = floor + floorMargin
	}
	return m.Apply(m.base+m.applied, data[aboveHeader:])
}

// CallVoter is like CallAny, but asks only p, and only once.
func (g *Group) CallVoter(ctx context.Context, p peer.ID, body []byte) ([]byte, error) {
	view, _ := g.View()
	f, err := (&search{Group: g, request: frame{kindAny, body}}).attempt(ctx, view, p)
	if err != nil {
		return nil, err
	}
	return result(f)
}

// Refusal returns an error that matches ErrRefused and has the given text.
func Refusal(format string, args ...any) error { return refuse(format, args...) }
