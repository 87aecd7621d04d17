package node

import (
	"context"
	"iter"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate"
	aggregatelive "github.com/p2pnode/p2pnode/gossipstate/aggregate/live"
	broadcastlive "github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/ring"
	ringlive "github.com/p2pnode/p2pnode/gossipstate/ring/live"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	servicelive "github.com/p2pnode/p2pnode/gossipstate/service/live"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/query"
	"github.com/p2pnode/p2pnode/nonce"
)

// collectMemory adds the slices, maps and pointers that the exported fields of v reach, by their addresses.
func collectMemory(v reflect.Value, path string, found map[uintptr]string) {
	switch v.Kind() {
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				collectMemory(value, path+"."+field.Name, found)
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			found[v.Pointer()] = path
			collectMemory(v.Elem(), path, found)
		}
	case reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			found[v.Pointer()] = path
			collectMemory(element, path+"[]", found)
		}
	}
}

// requireUnshared fails if two results of read share memory, which must then be the node's own.
func requireUnshared[T any](t *testing.T, name string, read func() (T, error)) T {
	t.Helper()
	var results [2]T
	memory := [2]map[uintptr]string{{}, {}}
	for i := range results {
		var err error
		results[i], err = read()
		require.NoError(t, err, name)
		collectMemory(reflect.ValueOf(&results[i]).Elem(), name, memory[i])
	}
	require.NotEmpty(t, memory[0], "%s returns nothing that could be shared", name)
	for address, path := range memory[0] {
		require.NotContains(t, memory[1], address, "%s is shared", path)
	}
	return results[0]
}

// firstOf returns a function that reads the first element of a sequence for which ok is true.
func firstOf[T any](sequence iter.Seq2[T, error], ok func(T) bool) func() (T, error) {
	return func() (v T, err error) {
		for v, err = range sequence {
			if err != nil || ok(v) {
				break
			}
		}
		return v, err
	}
}

func always[T any](T) bool { return true }

func TestTheApplicationSharesNoMemoryWithTheNode(t *testing.T) {
	cfg := localConfig(t, "a")
	cfg.Network.Private = true
	first := start(t, cfg)
	require.NoError(t, first.stop())
	id := first.Info().ID
	cfg.Consensus.Voters, cfg.Node.Tags = []string{id.String()}, map[string]string{"zone": "a"}
	n, ctx := start(t, cfg), deadline(t)

	t.Run("the node", func(t *testing.T) {
		cfg.Node.Tags["zone"] = "changed"
		require.Equal(t, "a", requireUnshared(t, "Tags", func() (Tags, error) { return n.Tags(), nil }).Configured["zone"])
		requireUnshared(t, "Info", func() (Info, error) { return n.Info(), nil })
		requireUnshared(t, "Topics", func() ([][]string, error) { return [][]string{n.Topics(), n.ConfiguredTopics()}, nil })
		requireUnshared(t, "Status", func() (Status, error) { return n.Status(ctx) })
		requireUnshared(t, "Members", func() ([]replica.Member, error) { return n.Replica().Members(ctx) })
		requireUnshared(t, "FollowMembers", firstOf(n.Replica().FollowMembers(ctx), always))
		n.editAccess(t, id, func(a *gossipstate.Access, self gossipstate.ID) []gossipstate.Mutation {
			return a.AllowWrite(self, "app/")
		})
		requireUnshared(t, "Access", func() (replica.AccessList, error) { return n.Replica().Access(ctx) })
		requireUnshared(t, "CreateInvite", func() (invite.Token, error) { return n.CreateInvite(ctx, InviteOptions{}) })
	})
	t.Run("keys", func(t *testing.T) {
		topic, value := n.topic(t), []byte("teal")
		before, err := firstOf(topic.Changes(ctx, ""), always)()
		require.NoError(t, err)
		written, err := topic.Set(ctx, "color", value, replica.WriteOptions{})
		require.NoError(t, err)
		clear(value)
		clear(written.Value.Value)
		got := requireUnshared(t, "Get", func() (replica.Value, error) { return topic.Get(ctx, "color", "") })
		require.Equal(t, "teal", string(got.Value))
		requireUnshared(t, "List", func() ([]replica.Value, error) { return topic.List(ctx, replica.ListOptions{}) })
		requireUnshared(t, "History", func() (replica.Versions, error) { return topic.History(ctx, "color", "") })
		requireUnshared(t, "Prove", func() (gossipstate.Proof, error) { return topic.Prove(ctx, "color", "") })
		isPut := func(e replica.Event) bool { return e.Kind == replica.Put }
		requireUnshared(t, "Watch", firstOf(topic.Watch(ctx, "color"), isPut))
		requireUnshared(t, "Resume", firstOf(topic.Resume(ctx, "color", before.Seq), isPut))
		requireUnshared(t, "Export", func() ([]gossipstate.Entry, error) {
			isMain := func(s *replica.Snapshot) bool { return s.Topic() == "main" }
			snapshot, err := firstOf(n.Replica().Export(ctx, replica.ExportOptions{}), isMain)()
			return snapshot.Entries("color"), err
		})
	})
	t.Run("events, gauges and rings", func(t *testing.T) {
		events, err := n.Broadcaster("")
		require.NoError(t, err)
		payload := []byte("v1")
		_, err = events.Send(ctx, "deploy", payload, broadcastlive.SendOptions{})
		require.NoError(t, err)
		clear(payload)
		replay := events.Subscribe(ctx, broadcastlive.SubscribeOptions{Replay: true})
		require.Equal(t, "v1", string(requireUnshared(t, "Subscribe", firstOf(replay, always)).Event.Payload))

		gauges, err := n.Aggregator("")
		require.NoError(t, err)
		_, err = gauges.Set(ctx, "load", 1, aggregatelive.Options{})
		require.NoError(t, err)
		hasSample := func(r aggregatelive.Result) bool { return r.Count > 0 }
		requireUnshared(t, "Aggregator.Watch", firstOf(gauges.Watch(ctx, "load", aggregatelive.Filter{}), hasSample))

		cache, err := n.Ring(ctx, "", "cache")
		require.NoError(t, err)
		require.NoError(t, cache.Join(ctx, ring.DefaultOptions()))
		requireUnshared(t, "Ring.Watch", firstOf(cache.Watch(ctx, 1), func(c ringlive.Change) bool { return len(c.Gained) > 0 }))
		requireUnshared(t, "Lookup", func() (ringlive.Placement, error) { return cache.Lookup(nil, 1), nil })
	})
	t.Run("services", func(t *testing.T) {
		web := service.Definition{Name: "web", Port: 80, Tags: []string{"blue"}, Meta: map[string]string{"a": "b"}}
		require.NoError(t, n.Services().Register(ctx, web))
		clear(web.Tags)
		own := requireUnshared(t, "Own", func() (service.Entry, error) { return n.Services().Own(ctx, "web") })
		require.Equal(t, []string{"blue"}, own.Tags)
		c, err := firstOf(n.Services().Watch(ctx, "web"), func(c *service.Catalog) bool { return len(c.Services()) > 0 })()
		require.NoError(t, err)
		requireUnshared(t, "Service", func() (*service.Service, error) { return c.Service("web"), nil })
		requireUnshared(t, "Services", func() ([]*service.Service, error) { return c.Services(), nil })
		requireUnshared(t, "Nodes", func() ([]*service.Node, error) { return append(c.Nodes(), c.Self(), c.Node("a")), nil })
		requireUnshared(t, "InstancesOn", func() ([]*service.Instance, error) { return c.InstancesOn(id.String()), nil })
	})
	t.Run("the log, locks and queries", func(t *testing.T) {
		voters := n.Consensus()
		require.Eventually(t, func() bool { return voters.Status().State == consensus.StateReady }, time.Minute, 20*time.Millisecond)
		_, err := voters.Append(ctx, "audit", []byte("one"), consensus.AppendOptions{})
		require.NoError(t, err)
		requireUnshared(t, "Read", firstOf(voters.Read(ctx, consensus.Cursor{}), func(d consensus.Delivery) bool { return d.Record != nil }))
		value := []byte("mine")
		lease, err := voters.Campaign(ctx, "leader", value, time.Minute)
		require.NoError(t, err)
		defer lease.Release(ctx)
		clear(value)
		holder := requireUnshared(t, "Observe", firstOf(voters.Observe(ctx, "leader"), func(h consensus.Holder) bool { return h.Token != 0 }))
		require.Equal(t, "mine", string(holder.Value))

		answer := []byte("pong")
		stop, err := n.Queries().Respond("echo", func(context.Context, query.Request) ([]byte, error) { return answer, nil })
		require.NoError(t, err)
		defer stop()
		requireUnshared(t, "Ask", func() (query.Answer, error) { return n.Queries().Ask(ctx, id, "echo", nil) })
	})
	t.Run("jobs", func(t *testing.T) {
		pool, err := n.Work("")
		require.NoError(t, err)
		target := nonce.Target{}
		for i := range target {
			target[i] = 0xff
		}
		job, err := pool.Submit(ctx, nonce.Job{Kind: "sha256d", Payload: make([]byte, 76), Range: nonce.Range{End: 1000}, Target: target})
		require.NoError(t, err)
		requireUnshared(t, "Pool.Watch", firstOf(pool.Watch(ctx, job), func(p nonce.Progress) bool { return len(p.Found) > 0 }))
		requireUnshared(t, "Jobs", func() ([]nonce.Progress, error) { return pool.Jobs(ctx) })
	})
}

func TestNilArgumentsGetAnError(t *testing.T) {
	private := localConfig(t, "a")
	private.Network.Private = true
	errorOf := func(_ any, err error) error { return err }
	for name, err := range map[string]error{
		"replica.New":    errorOf(replica.New(nil, nil, replica.DefaultConfig("test"))),
		"Subscribe":      errorOf(replica.Subscribe(nil, nil, replica.DefaultConfig("test"))),
		"EditAccess":     errorOf(start(t, private).Replica().EditAccess(t.Context(), nil)),
		"discovery.Join": errorOf(discovery.Join(nil, "test")),
		"Redeem":         invite.Token{}.Redeem(t.Context(), nil, nil),
		"LinkTo":         errorOf(invite.LinkTo(t.Context(), nil, "")),
		"gauges":         errorOf(aggregatelive.New(nil, aggregatelive.DefaultConfig())),
		"events":         errorOf(broadcastlive.New(nil, broadcastlive.DefaultConfig())),
		"rings":          errorOf(ringlive.New(nil, ringlive.DefaultConfig())),
		"services":       errorOf(servicelive.New(nil, servicelive.Config{})),
		"Redefine":       new(servicelive.Services).Redefine(t.Context(), "web", nil),
	} {
		require.ErrorContains(t, err, "is nil", name)
	}
}
