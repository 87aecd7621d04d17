package service

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func anyUpdate(t *rapid.T) Update {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "") }
	u := Update{ID: pick("n1", "n2", "n3")}
	if status := pick("alive", "suspect", "dead", "left", ""); status != "" {
		u.Node = &Node{ID: u.ID, Status: status, Addrs: bothFamilies}
		for i := range rapid.IntRange(0, 2).Draw(t, "") {
			state := pick("ok", "failing", "maintenance")
			u.Entries = append(u.Entries, Entry{
				Name: pick("web", "db"), ID: fmt.Sprint(i), Tags: []string{pick("A", "b"), pick("a", "b")},
				Failing: state == "failing", Maintenance: state == "maintenance",
			})
		}
	}
	return u
}

func describe(instances []*Instance) (lines []string) {
	for _, i := range instances {
		lines = append(lines, fmt.Sprint(*i.Node, i.Entry))
	}
	return lines
}

func TestCatalogMatchesAScanOfAllNodes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c, model, before := NewCatalog(1), map[string]Update{}, []string(nil)
		for range 20 {
			updates := rapid.SliceOfDistinct(rapid.Custom(anyUpdate), func(u Update) string { return u.ID }).Draw(t, "updates")
			for _, u := range updates {
				model[u.ID] = u
			}
			var all, healthy []string
			for _, id := range slices.Sorted(maps.Keys(model)) {
				for _, e := range model[id].Entries {
					if n := model[id].Node; e.Name == "web" {
						all = append(all, fmt.Sprint(*n, e))
						if n.Status != "dead" && n.Status != "left" && !e.Failing && !e.Maintenance && e.Tags[0]+e.Tags[1] != "bb" {
							healthy = append(healthy, all[len(all)-1])
						}
					}
				}
			}
			next := c.With(updates...)
			was, is := c.Service("web"), next.Service("web")
			require.Equal(t, all, describe(is.Instances))
			require.Equal(t, healthy, describe(is.Healthy("A")))
			require.Equal(t, before, describe(was.Instances), "a catalog is immutable")
			require.GreaterOrEqual(t, is.Index, was.Index)
			if len(all)+len(before) > 0 {
				require.Equal(t, slices.Equal(all, before), is.Index == was.Index)
			}
			require.Same(t, next, next.With(updates...))
			c, before = next, all
		}
	})
}

func TestPartialUpdatesEqualAWholeOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		first, second := anyUpdate(t), anyUpdate(t)
		second.ID, second.Node = first.ID, first.Node
		c := NewCatalog(1).With(first)
		want := c.With(second)
		for _, id := range rapid.Permutation([]string{"0", "1"}).Draw(t, "order") {
			entries := slices.DeleteFunc(slices.Clone(second.Entries), func(e Entry) bool { return e.ID != id })
			c = c.With(Update{ID: first.ID, Entries: entries, Only: []string{id}})
		}
		require.Equal(t, describe(want.InstancesOn(first.ID)), describe(c.InstancesOn(first.ID)))
		require.Equal(t, describe(want.Service("web").Instances), describe(c.Service("web").Instances))
	})
}

func TestNodePrefersAnIDAndThenARunningNode(t *testing.T) {
	c := NewCatalog(1)
	for _, n := range []*Node{{ID: "A", Name: "pod", Status: "dead"}, {ID: "B", Name: "Pod", Status: "alive"}, {ID: "C", Name: "a", Status: "alive"}} {
		c = c.With(Update{ID: n.ID, Node: n})
	}
	require.Equal(t, "B", c.Node("POD").ID)
	require.Equal(t, "A", c.Node("a").ID)
	require.Nil(t, c.With(Update{ID: "C"}).Node("c"))
}

// BenchmarkCatalog has 100 nodes, and ten instances of each service.
func BenchmarkCatalog(b *testing.B) {
	for _, size := range []int{1000, 10000} {
		var names []string
		updates := make([]Update, 100)
		for i := range size {
			u, id := &updates[i%100], fmt.Sprint(i%100)
			names = append(names, fmt.Sprint("service-", i/10))
			u.ID, u.Node = id, &Node{ID: id, Status: "alive"}
			u.Entries = append(u.Entries, Entry{Name: names[i], ID: names[i], Tags: []string{"v1"}})
		}
		c := NewCatalog(1).With(updates...)
		b.Run(fmt.Sprint("lookup/", size), func(b *testing.B) {
			for i := 0; b.Loop(); i += 37 {
				if len(c.Service(names[i%size]).Healthy("v1")) != 10 {
					b.Fatal("instances are missing")
				}
			}
		})
		b.Run(fmt.Sprint("death/", size), func(b *testing.B) {
			for b.Loop() {
				c.With(Update{ID: "0", Node: &Node{ID: "0", Status: "dead"}, Entries: updates[0].Entries})
			}
		})
	}
}
