package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// A joining node fetches all state over streams that keep breaking. It must not be sent anything again that it has
// received, whether an owner's whole copy or the parts of a large one.
func TestJoiningNodeGetsNoUpdateTwiceDespiteBrokenStreams(t *testing.T) {
	t.Parallel()
	const nodes, keys = 10, 1000
	for _, every := range []int{0, 2, 3, 5} {
		requireSentOnce(t, every, keys, join(t, nodes, keys, every))
	}
}

// requireSentOnce checks the cost of joining a network with the given number of keys. every is as for join.
func requireSentOnce(t tester, every, keys int, j joined) {
	t.Helper()
	require.Equal(t, keys+largeKeys, j.entries)
	require.Equal(t, every > 0, j.breaks > 0, "streams broke")
	require.Zero(t, j.twice, "broken every %d frames: %+v", every, j)
	// A reset may overtake the updates sent just before it, which must then be sent again.
	require.LessOrEqual(t, j.parts, j.breaks*every, "broken every %d frames: %+v", every, j)
	require.LessOrEqual(t, j.repeats, maxRepeats*j.entries, "broken every %d frames: %+v", every, j)
	if every == 0 {
		require.LessOrEqual(t, j.took, 10*time.Second)
		require.LessOrEqual(t, j.repeats, maxRepeats/2*j.entries)
	}
}

// largeKeys is the number of additional keys with values of the maximum size, all of one owner.
const largeKeys = 12

// maxRepeats is how many extra times a joining node may receive the whole state. Its own syncs wait for one another,
// but those that peers start do not. Measured over several seeds: 0 to 2, and 1.4 to 4.2 with broken streams. It was 13
// when no sync waited.
const maxRepeats = 6

// joined records the cost of joining.
type joined struct {
	entries int // entries received
	repeats int // entries received more than once
	twice   int // updates of copies that the joiner held when the session began
	parts   int // updates of the large owner that repeat an entry which should have arrived before the session began
	breaks  int
	took    time.Duration
}

// join adds a node to a network without rumors, which holds the given number of keys and one owner that needs several
// frames. every is the number of update frames after which the node's streams break; 0 means never.
func join(t tester, nodes, keys, every int) joined {
	t.Helper()
	cfg := small(1, nodes+1)
	cfg.NoRumors, cfg.BeatLength, cfg.Resets = true, 200, true
	w := newWorld(t, cfg)
	w.start()
	joiner := nodes
	w.Kill(joiner)
	for i := range nodes {
		var mutations []gossipstate.Mutation
		for k := range keys / nodes {
			mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint("key/", i, "/", k), Value: []byte("a value of some bytes")})
		}
		if i == 0 {
			for k := range largeKeys {
				mutations = append(mutations, gossipstate.Mutation{Key: fmt.Sprint("large/", k), Value: []byte(strings.Repeat("x", wire.MaxValue))})
			}
		}
		require.NoError(t, w.Write(i, mutations...))
	}
	w.within(3*cfg.AntiEntropy, w.Converged, "the others agree")

	var j joined
	frames, seen, began := 0, map[string]time.Duration{}, map[*stream]time.Duration{}
	w.breaks = func(st *stream, side int) bool {
		f, ok := st.ends[side].waiting[0].frame.(*wire.SyncFrame)
		if ok && f.Hello != nil {
			began[st] = max(began[st], w.Now())
		}
		if !ok || f.Update == nil || st.conn.edge.nodes[1-side].index != joiner || f.Update.Topic != mainTopicName {
			return false
		}
		if frames++; every > 0 && frames%every == 0 {
			j.breaks++
			return true
		}
		digest, again := &f.Update.Update.Digest, false
		held := w.nodes[joiner].proc.topic[mainTopic].heldOf(w.byID[digest.Owner])
		if held.said != nil && held.item.Version >= digest.Version && held.since < began[st] {
			j.twice++
		}
		for _, e := range f.Update.Update.Entries {
			key := fmt.Sprint(digest.Owner, e.Key, e.Version)
			at, came := seen[key]
			switch {
			case !came:
				seen[key] = w.Now() + 2*(cfg.Latency+cfg.Jitter)
			case at < began[st]:
				again = true
				fallthrough
			default:
				j.repeats++
			}
		}
		if again && digest.Owner == w.nodes[0].id {
			j.parts++
		}
		return false
	}
	w.Restart(joiner, true)
	started := w.Now()
	w.within(time.Minute, func() bool { return w.Converged() }, "the joiner holds what all hold")
	j.took, j.entries = w.Now()-started, len(seen)
	require.NoError(t, w.checkConverged())
	return j
}
