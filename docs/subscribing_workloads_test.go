package docs_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p"
	pubsub "github.com/libp2p/go-libp2p-pubsub"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/subscriber"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

func TestSubscriberSnippetsAreTheTestedCode(t *testing.T) {
	pages := read(t, "subscribing.md") + read(t, "internals/readers.md")
	snippets := goSnippet.FindAllStringSubmatch(pages, -1)
	require.Len(t, snippets, 4)
	requireSnippetsIn(t, read(t, "subscribing_test.go"), snippets)
}

// workload makes writes on two nodes, n1 and n2.
type workload struct {
	name    string
	run     func(n *simulation)
	gapless bool // every change fits into a rumor
}

func writes(count, size int, pause time.Duration) func(*simulation) {
	return func(n *simulation) {
		for i := range count {
			n.set(0, fmt.Sprint("key", i), fmt.Sprintf("%0*d", size, i))
			time.Sleep(pause)
		}
	}
}

var workloads = []workload{
	{"two nodes write one key", func(n *simulation) {
		n.set(0, "color", "red")
		time.Sleep(time.Second)
		n.set(1, "color", "blue")
	}, true},
	{"a node deletes another's key", func(n *simulation) {
		n.set(0, "color", "red")
		time.Sleep(time.Second)
		_, err := n.topics[1].Delete(n.t.Context(), "color", replica.WriteOptions{})
		require.NoError(n.t, err)
		delete(n.want, "color")
	}, true},
	{"1,000 writes of 500 B", writes(1000, 500, 0), false},
	{"20 writes of 10 KB", writes(20, 10_000, 0), false},
	{"20 slow writes of 10 KB", writes(20, 10_000, time.Second), true},
	{"one write of 65,000 B", writes(1, 65_000, 0), false},
}

// Each reader runs on a stock host with a secp256k1 key, and is connected only to n2.
func TestSubscriberSnippetsReadEveryWorkload(t *testing.T) {
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := simulate(t)
				early, plain, late := new(output), new(output), new(output)
				n.follow(early)
				h, ps := n.host(crypto.Secp256k1)
				n.run(func(ctx context.Context) error { return readRumors(ctx, ps, "example", plain) })
				require.NoError(t, h.Connect(t.Context(), *host.InfoFromHost(n.hosts[1])))
				time.Sleep(3 * time.Second)
				w.run(n)
				time.Sleep(5 * time.Second)
				n.follow(late)
				time.Sleep(time.Second)

				for _, out := range []*output{early, late} {
					got, _ := out.parse(t)
					require.True(t, maps.Equal(n.want, got), "follow has %d of %d keys", len(got), len(n.want))
				}

				domain := wire.Domain{Network: "example", Topic: "main", Large: true}
				state := gossipstate.New(gossipstate.DefaultConfig(domain))
				for range 2 { // the second time there is nothing to fetch
					more, err := fetch(t.Context(), h, n.hosts[1].ID(), domain, state)
					require.NoError(t, err)
					require.False(t, more)
				}
				fetched := map[string]string{}
				live := slices.DeleteFunc(state.List(""), func(r gossipstate.Record) bool { return !r.Live() })
				for _, r := range live {
					fetched[r.Entry.Key] = string(r.Entry.Value)
				}
				require.True(t, maps.Equal(n.want, fetched), "fetch has %d of %d keys", len(fetched), len(n.want))

				// The plain reader reports nothing wrong, and every write that it lacks lies in a gap that it has reported.
				got, gaps := plain.parse(t)
				t.Logf("readRumors has %d of %d keys, and reported %d gaps", len(got), len(n.want), len(gaps))
				for key, value := range got {
					require.Equal(t, n.want[key], value, key)
				}
				for _, r := range live {
					_, has := got[r.Entry.Key]
					require.True(t, has || slices.ContainsFunc(gaps, func(g gap) bool {
						return g.owner == replica.PeerOf(r.Owner).String() && g.from <= r.Entry.Version && r.Entry.Version <= g.to
					}), "%s is missing without a gap", r.Entry.Key)
				}
				if w.gapless {
					require.Empty(t, gaps)
				}
			})
		})
	}
}

func TestViewNeverShowsHalfABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 300
		n := simulate(t)
		h, ps := n.host(crypto.Secp256k1)
		link := invite.Link{Network: "example", Topic: "main", Peers: []peer.AddrInfo{*host.InfoFromHost(n.hosts[1])}}.String()
		topic, err := subscriber.Open(t.Context(), link, subscriber.Config{Host: h, PubSub: ps})
		require.NoError(t, err)
		t.Cleanup(func() { topic.Close() })
		shown := make(chan map[string]string, 2*batches)
		n.run(func(ctx context.Context) error {
			return keepView(ctx, topic.Reader, func(view map[string]string) { shown <- maps.Clone(view) })
		})
		for i := range batches {
			value := fmt.Appendf(nil, "%0*d", 1+i%2*40_000, i) // every other batch is too large for a rumor
			_, err := n.topics[0].Write(t.Context(),
				gossipstate.Mutation{Key: "flags/a", Value: value}, gossipstate.Mutation{Key: "flags/b", Value: value})
			require.NoError(t, err)
			time.Sleep(time.Duration(i%5) * 20 * time.Millisecond)
		}
		for view := range shown {
			require.True(t, view["flags/a"] == view["flags/b"], "the view shows half a batch")
			if strings.TrimLeft(view["flags/a"], "0") == fmt.Sprint(batches-1) {
				break
			}
		}
	})
}

// simulation is a network of two nodes in virtual time.
type simulation struct {
	t      *testing.T
	net    *quicnet.Network
	hosts  []host.Host // the nodes first
	topics []*replica.Topic
	want   map[string]string
}

var exampleSecret = gate.Secret{1}

func simulate(t *testing.T) *simulation { return simulateWith(t, true) }

func simulateUnlisted(t *testing.T) *simulation { return simulateWith(t, false) }

func simulateWith(t *testing.T, open bool) *simulation {
	n := &simulation{t: t, want: map[string]string{}, net: quicnet.New(t, simnet.StaticLatency(5*time.Millisecond))}
	for range 2 {
		h, ps := n.host(crypto.Ed25519)
		cfg := replica.DefaultConfig("example")
		cfg.FirstSync, cfg.Open, cfg.Secret = 0, open, exampleSecret.Encode()
		r, err := replica.New(h, ps, cfg)
		require.NoError(t, err)
		n.run(r.Run)
		topic, err := r.Topic("main")
		require.NoError(t, err)
		n.topics = append(n.topics, topic)
	}
	require.NoError(t, n.hosts[0].Connect(t.Context(), *host.InfoFromHost(n.hosts[1])))
	return n
}

func (n *simulation) host(keyType int) (host.Host, *pubsub.PubSub) {
	key, _, err := crypto.GenerateKeyPair(keyType, 0)
	require.NoError(n.t, err)
	h := n.net.Host(fmt.Sprint("1.0.0.", len(n.hosts)+1), 0, libp2p.Identity(key))
	n.t.Cleanup(func() { h.Close() })
	n.hosts = append(n.hosts, h)
	ps, err := pubsub.NewGossipSub(n.t.Context(), h)
	require.NoError(n.t, err)
	return h, ps
}

// run runs f until the test ends.
func (n *simulation) run(f func(context.Context) error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := f(n.t.Context()); n.t.Context().Err() == nil {
			n.t.Errorf("ended early: %v", err)
		}
	}()
	n.t.Cleanup(func() { <-done })
}

func (n *simulation) follow(out *output) {
	h, ps := n.host(crypto.Secp256k1)
	node := *host.InfoFromHost(n.hosts[1])
	link := invite.Link{Network: "example", Topic: "main", Peers: []peer.AddrInfo{node}}.String()
	n.run(func(ctx context.Context) error { return follow(ctx, link, subscriber.Config{Host: h, PubSub: ps}, out) })
}

func (n *simulation) set(node int, key, value string) {
	_, err := n.topics[node].Set(n.t.Context(), key, []byte(value), replica.WriteOptions{})
	require.NoError(n.t, err)
	n.want[key] = value
}

// output collects the lines that a snippet prints.
type output struct {
	mu    sync.Mutex
	lines []string
}

func (o *output) Write(line []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, string(line))
	return len(line), nil
}

type gap struct {
	owner    string
	from, to wire.Version
}

// parse returns the state that the lines describe, and the gaps that they report.
func (o *output) parse(t *testing.T) (state map[string]string, gaps []gap) {
	o.mu.Lock()
	defer o.mu.Unlock()
	state = map[string]string{}
	for _, line := range o.lines {
		switch words := strings.Fields(line); words[0] {
		case "set":
			state[words[1]] = words[2]
		case "deleted":
			delete(state, words[1])
		case "reset":
			clear(state)
		default:
			var g gap
			_, err := fmt.Sscanf(line, "gap %s %d-%d", &g.owner, &g.from, &g.to)
			require.NoError(t, err, line)
			gaps = append(gaps, g)
		}
	}
	return state, gaps
}
