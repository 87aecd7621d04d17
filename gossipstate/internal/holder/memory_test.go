package holder

import (
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/disk"
	"github.com/p2pnode/p2pnode/gossipstate/internal/reconcile"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// stoppedClock is an Env that only tells the time.
type stoppedClock struct{ Env }

func (stoppedClock) Now() time.Time { return time.Unix(1e9, 0) }

func heap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func TestShrinkReleasesTheMemoryOfForgottenOwners(t *testing.T) {
	cfg := Config{Self: wire.ID{2}, Network: "test", Topics: []string{"main"}, Liveness: liveness.DefaultConfig()}
	h, err := New(cfg, stoppedClock{}, nil, rand.New(rand.NewPCG(1, 2)))
	require.NoError(t, err)
	// StampLives needs a store, but does not use it.
	h.Disk, err = disk.Open(emptyStore{}, disk.Node{Table: h.Live, State: func(string) *gossipstate.State { return h.Members().State }})
	require.NoError(t, err)
	items := h.Topic("main").items
	items.Link(reconcile.Key{1}, 512)

	now, before := h.env.Now(), heap()
	flood := make([]gossipstate.ID, 16_000)
	for i := range flood {
		flood[i] = gossipstate.ID{1, byte(i >> 8), byte(i)}
		d := gossipstate.Digest{Owner: flood[i], Generation: 1, Version: 1}
		_, err := h.Live.Digest(d, liveness.Arrival{Heard: now}, now)
		require.NoError(t, err)
		items.Put(d.Item())
		h.Disk.Loaded(d.Owner, now)
	}
	for _, owner := range flood {
		h.Live.Forget(owner, now)
		items.Delete(owner)
	}
	h.Disk.StampLives(now, time.Minute, false)
	left := heap() - before
	h.shrink()
	h.shrink() // a minute later
	require.Less(t, heap(), before+left/3)
	runtime.KeepAlive(h)
}

// emptyStore is a store that can only be opened.
type emptyStore struct{ disk.Store }

func (emptyStore) Marks() ([]string, error)     { return nil, nil }
func (emptyStore) Local(string) ([]byte, error) { return nil, nil }
