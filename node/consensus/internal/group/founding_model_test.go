package group

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func testPeer(b byte) peer.ID {
	var owner gossipstate.ID
	for i := range owner {
		owner[i] = b
	}
	return replica.PeerOf(owner)
}

// founder is a node in the model of founding.
type founder struct {
	id        peer.ID
	list      []peer.ID
	store     identity
	published []record           // every record that it has ever published
	seen      map[peer.ID]record // any of those of the others, however old
}

func (f *founder) publish() {
	r := record{Store: f.store.Store, Created: f.store.Created, List: listHash(f.list), Group: f.store.Group}
	f.published, f.seen[f.id] = append(f.published, r), r
}

// TestFoundingModel interleaves the steps of four nodes with wiped disks, changed lists, and gossip that is arbitrarily stale. It checks
// that a store never takes part in two groups that start, so that one surviving store prevents a second group, and that two groups of
// the same list never run side by side.
func TestFoundingModel(t *testing.T) {
	a, b, c, d := testPeer(1), testPeer(2), testPeer(3), testPeer(4)
	lists := [][]peer.ID{{a, b, c}, {a, b, c}, {a, b, c}, {a, b, c}, {a, b}, {b, c, d}, {a, b, c, d}}
	runs, founded, refounded := 600, 0, 0
	if testing.Short() {
		runs = 150
	}
	for seed := range uint64(runs) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var nodes []*founder
		var stores uint64
		wipe := func(f *founder) {
			stores++
			f.store = identity{Store: stores, Created: 1000 + stores/3}
			f.publish()
		}
		for _, id := range []peer.ID{a, b, c, d} {
			nodes = append(nodes, &founder{id: id, list: lists[rng.IntN(5)], seen: map[peer.ID]record{}})
			wipe(nodes[len(nodes)-1])
		}
		groupOf, started := map[uint64]ID{}, map[ID][]peer.ID{}
		for range 250 {
			f, other := nodes[rng.IntN(len(nodes))], nodes[rng.IntN(len(nodes))]
			switch step := rng.IntN(100); {
			case step < 3:
				wipe(f)
			case step < 5:
				f.list = lists[rng.IntN(len(lists))]
				f.publish()
			case step < 12 && f != other:
				f.seen[other.id] = other.published[rng.IntN(len(other.published))]
			default:
				f.seen[other.id] = other.published[len(other.published)-1]
			}
			if id, ok := endorse(f.store, f.list, f.seen); ok {
				f.store = id
				f.publish()
			}
			greeted := other.store.Started && other.store.Group == f.store.Group
			if f.store.Started || !unanimous(f.store, f.seen) && !greeted {
				continue
			}
			f.store.Started = true
			first, err := decodeSnapshot(f.store.Founding)
			require.NoError(t, err)
			started[f.store.Group] = first.roster.peers()
			for _, s := range first.roster.Seats {
				if was, ok := groupOf[s.Store]; ok {
					require.Equal(t, was, f.store.Group, "seed %d: store %d is a founder of two groups that started", seed, s.Store)
				}
				groupOf[s.Store] = f.store.Group
			}
			for _, n := range nodes {
				rival := n.store.Started && n.store.Group != f.store.Group && slices.Equal(started[n.store.Group], started[f.store.Group])
				require.False(t, rival, "seed %d: two groups of the same voters run", seed)
			}
		}
		founded, refounded = founded+min(len(started), 1), refounded+max(len(started)-1, 0)
	}
	require.Greater(t, founded, runs/4, "too few runs founded a group")
	require.Positive(t, refounded, "no run founded a second group after all stores were lost")
}

func TestAPinFollowsRostersAndSuccessorsOfTrustedVotersOnly(t *testing.T) {
	a, b, c, stranger := testPeer(1), testPeer(2), testPeer(3), testPeer(9)
	g, successor, other := ID{1}, ID{2}, ID{3}
	says := func(group, predecessor ID, index uint64, voters ...peer.ID) record {
		r := record{Store: 1, Group: group, Predecessor: predecessor, Index: index}
		for i, p := range voters {
			r.Seats = append(r.Seats, seat{Owner: ownerOf(p), Store: uint64(i + 1)})
		}
		return r
	}
	configured := []peer.ID{a}
	require.Zero(t, acceptedGroup{}.learn(configured, map[peer.ID]record{stranger: says(other, ID{}, 1, stranger), a: says(g, ID{}, 0)}))

	records := map[peer.ID]record{a: says(g, ID{}, 5, a, b), b: says(g, ID{}, 9, c), stranger: says(g, ID{}, 99, stranger)}
	p := acceptedGroup{}.learn(configured, records)
	require.Equal(t, []peer.ID{c}, p.peers())
	require.ErrorIs(t, p.fault(records), ErrVotersUnknown)

	records[c] = says(other, ID{}, 20, c)
	require.Equal(t, p, p.learn(configured, records))
	require.ErrorIs(t, p.fault(records), ErrReplaced)

	records[c] = says(successor, g, 1, c)
	p = p.learn(configured, records)
	require.Equal(t, successor, p.group)
	require.NoError(t, p.fault(records))

	records[a] = says(g, successor, 5, a, c) // a cycle of predecessors must not make learn loop
	require.Contains(t, []ID{g, successor}, p.learn(configured, records).group)

	dir := t.TempDir()
	require.NoError(t, p.write(dir))
	stored, err := readAccepted(dir)
	require.NoError(t, err)
	require.Equal(t, p, stored)
}
