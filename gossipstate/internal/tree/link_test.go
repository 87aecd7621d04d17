package tree

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

func TestBacklogOfALinkKeepsOnlyTheMessagesThatAddChanges(t *testing.T) {
	queued, a, b := time.Unix(1e9, 0), new(route), new(route)
	message := func(r *route, previous, version wire.Version) *kept {
		m := &kept{route: r, previous: previous, digest: wire.Digest{Version: version}, entries: 1, at: queued}
		m.Signed = new(wire.PushMessage)
		return m
	}
	announcement, afterFloor := message(a, 1, 3), message(a, 1, 3)
	announcement.entries, afterFloor.digest.Floor = 0, 2
	repeating := func() []*kept {
		return []*kept{message(a, 0, 1), message(a, 0, 2), message(a, 0, 3), message(a, 1, 4), message(a, 2, 5), message(a, 3, 6)}
	}
	for name, c := range map[string]struct {
		queue  []*kept
		waited time.Duration
		want   []wire.Version
	}{
		"repeats":         {repeating(), thinAfter, []wire.Version{1, 4, 6}},
		"on time":         {repeating(), 0, []wire.Version{1, 2, 3, 4, 5, 6}},
		"no repeats":      {[]*kept{message(a, 0, 1), message(a, 1, 2), message(a, 2, 3)}, thinAfter, []wire.Version{1, 2, 3}},
		"another owner":   {[]*kept{message(a, 0, 1), message(b, 0, 2), message(a, 0, 3)}, thinAfter, []wire.Version{1, 2, 3}},
		"an announcement": {[]*kept{message(a, 0, 1), message(a, 0, 2), announcement}, thinAfter, []wire.Version{1, 2, 3}},
		"a raised floor":  {[]*kept{message(a, 0, 1), message(a, 0, 2), afterFloor}, thinAfter, []wire.Version{1, 2, 3}},
		"a graft":         {[]*kept{message(a, 4, 5), message(a, 0, 1), message(a, 4, 6)}, thinAfter, []wire.Version{5, 1, 6}},
	} {
		l := link{queue: c.queue}
		l.thin(queued.Add(c.waited))
		var left []wire.Version
		for _, m := range l.queue {
			left = append(left, m.digest.Version)
		}
		require.Equal(t, c.want, left, name)
	}
}
