package consul

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/vivaldi"
)

// source is a Source whose catalog the test sets. It is not synced while that is nil.
type source struct {
	atomic.Pointer[service.Catalog]
}

func (s *source) Catalog() (*service.Catalog, error) {
	if c := s.Load(); c != nil {
		return c, nil
	}
	return nil, errors.New("not synced")
}

func (s *source) Wait(ctx context.Context, index uint64) (*service.Catalog, error) {
	for ; ctx.Err() == nil; time.Sleep(time.Second) {
		if c := s.Load(); c.Index() != index {
			return c, nil
		}
	}
	return nil, ctx.Err()
}

func (s *source) apply(updates ...service.Update) { s.Store(s.Load().With(updates...)) }

// config puts node 1 at position 10 on a line, node 2 at 40 and node 3 at 20.
func (s *source) config() Config {
	coordinates := map[peer.ID]vivaldi.Coordinate{}
	for i, x := range []float64{10, 40, 20} {
		coordinates[peer.ID(rune(i+1))] = vivaldi.Coordinate{Position: [vivaldi.Dimensions]float64{x}, Peers: 1}
	}
	return Config{
		Source: s, Datacenter: "dc1", Permit: func(*http.Request, Need) error { return nil },
		Coordinates: func(context.Context) (map[peer.ID]vivaldi.Coordinate, error) { return coordinates, nil },
	}
}

func (s *source) do(method, path string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	New(s.config()).ServeHTTP(w, httptest.NewRequest(method, "/v1/"+path, nil))
	return w
}

func get[T any](t *testing.T, s *source, path string) (result T) {
	t.Helper()
	w := s.do("GET", path)
	require.Equal(t, http.StatusOK, w.Code, w.Body.String())
	require.NoError(t, json.Unmarshal(w.Body.Bytes(), &result))
	return result
}

func member(i byte, name, status string, entries ...service.Entry) service.Update {
	n := &service.Node{
		ID: fmt.Sprint("id", i), Name: name, Status: status, Self: i == 1,
		Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, i})}, Tags: map[string]string{"rack": fmt.Sprint(i)},
	}
	return service.Update{ID: n.ID, Node: n, Entries: entries}
}

func web(id string, tags ...string) service.Entry {
	return service.Entry{Name: "web", ID: id, Port: 80, Tags: tags}
}

func example() *source {
	failing, paused, relayed := web("failing", "v1"), web("paused"), member(5, "e", "alive", web("relayed"))
	failing.Failing, paused.Maintenance, relayed.Node.Addrs = true, true, nil
	s := new(source)
	s.Store(service.NewCatalog(1000).With(
		member(1, "a", "alive", web("one", "v1", "EU"), service.Entry{Name: "db", ID: "db", Port: 5432, Address: "db.example"}),
		member(2, "b", "suspect", web("two", "v1"), failing, paused),
		member(3, "c", "dead", web("crashed")),
		member(4, "d", "left", web("retired", "old"), service.Entry{Name: "gone", ID: "gone", Port: 1}),
		relayed,
	))
	return s
}

func TestFiltersSelectInstances(t *testing.T) {
	for path, want := range map[string]string{
		"web":                                   "one two failing paused crashed relayed",
		"WEB?passing":                           "one two",
		"web?passing=1&stale=&dc=dc1&filter=":   "one two",
		"web?passing=false&tag=v1":              "one two failing",
		"web?tag=v1&tag=eu":                     "one",
		"web?node-meta=rack:2&passing":          "two",
		"web?node-meta=rack:2&node-meta=rack:1": "",
		"web?node-meta=zone":                    "",
	} {
		var ids []string
		for _, e := range get[[]healthEntry](t, example(), "health/service/"+path) {
			ids = append(ids, e.Service.ID)
		}
		require.ElementsMatch(t, strings.Fields(want), ids, path)
	}
}

func TestChecksShowWhyAnInstanceIsUnhealthy(t *testing.T) {
	for path, want := range map[string]string{
		"state/critical":              "b/service:failing b/_service_maintenance:paused c/serfHealth e/service:relayed",
		"state/any?node-meta=rack:3":  "c/serfHealth c/service:crashed",
		"node/a":                      "a/serfHealth a/service:one a/service:db",
		"checks/web?node-meta=rack:1": "a/service:one",
	} {
		var ids []string
		for _, c := range get[[]check](t, example(), "health/"+path) {
			ids = append(ids, c.Node+"/"+c.CheckID)
		}
		require.ElementsMatch(t, strings.Fields(want), ids, path)
	}
}

func TestNearSortsByDistance(t *testing.T) {
	s := new(source)
	s.Store(service.NewCatalog(1))
	for i, name := range []string{"m", "c", "b", "a"} { // the last has no coordinate
		u := member(byte(i+1), name, "alive", web("web"))
		u.ID = peer.ID(rune(i + 1)).String()
		u.Node.ID = u.ID
		s.apply(u)
	}
	for near, want := range map[string]string{"_agent": "m b c a", "c": "c b m a", "a": "a"} {
		var ofInstances, ofNodes []string
		for _, e := range get[[]healthEntry](t, s, "health/service/web?near="+near) {
			ofInstances = append(ofInstances, e.Node.Node)
		}
		for _, n := range get[[]node](t, s, "catalog/nodes?near="+near) {
			ofNodes = append(ofNodes, n.Node)
		}
		for _, got := range [][]string{ofInstances, ofNodes} {
			require.Len(t, got, 4)
			require.Regexp(t, "^"+want, strings.Join(got, " "))
		}
	}
	require.Len(t, get[[]node](t, s, "catalog/nodes?near=unknown"), 4)
	require.Len(t, get[[]any](t, s, "coordinate/nodes"), 3)
}

func TestMembersHaveSerfsStatuses(t *testing.T) {
	statuses := map[string]int{}
	for _, m := range get[[]serfMember](t, example(), "agent/members?segment=_all") {
		statuses[m.Name] = m.Status
	}
	require.Equal(t, map[string]int{"a": 1, "b": 1, "c": 4, "d": 3, "e": 1}, statuses)
}

func TestResponsesHaveConsulsFormat(t *testing.T) {
	s := example()
	const a = `"ID": "id1", "Node": "a", "Address": "10.0.0.1", "Datacenter": "dc1",
		"TaggedAddresses": {"lan": "10.0.0.1", "wan": "10.0.0.1", "lan_ipv4": "10.0.0.1", "wan_ipv4": "10.0.0.1"}`
	for path, want := range map[string]string{
		"catalog/services":                  `{"db": [], "web": ["EU", "v1"]}`,
		"catalog/services?node-meta=rack:2": `{"web": ["v1"]}`,
		"catalog/nodes?node-meta=rack:1":    `[{` + a + `, "Meta": {"rack": "1"}, "CreateIndex": 0, "ModifyIndex": 0}]`,
		"catalog/service/db?pretty": fmt.Sprintf(`[{%s, "NodeMeta": {"rack": "1"}, "ServiceKind": "", "ServiceID": "db", "ServiceName": "db",
			"ServiceTags": [], "ServiceAddress": "db.example", "ServicePort": 5432, "ServiceMeta": {}, "ServiceEnableTagOverride": false,
			"ServiceWeights": {"Passing": 1, "Warning": 1}, "CreateIndex": %d, "ModifyIndex": %[2]d}]`, a, s.Load().Index()),
		"catalog/datacenters":    `["dc1"]`,
		"catalog/node/unknown":   `null`,
		"catalog/service/gone":   `[]`,
		"health/service/unknown": `[]`,
		"health/checks/unknown":  `[]`,
		"health/node/d":          `[]`,
		"health/state/warning":   `[]`,
		"status/leader":          `"10.0.0.1:0"`,
		"status/peers":           `["10.0.0.1:0"]`,
	} {
		w := s.do("GET", path)
		require.JSONEq(t, want, w.Body.String(), path)
		require.Regexp(t, `^[1-9]\d*$`, w.Header().Get("X-Consul-Index"), path)
	}
	require.Equal(t, 5432, get[map[string]instance](t, s, "agent/services")["db"].Port)
}

func TestNodeNamesAreUniqueAndPlain(t *testing.T) {
	s := example()
	s.apply(member(6, "A", "alive"), member(7, "x;}\ny", "alive"), member(8, "", "alive"), member(9, "id7", "alive"), member(10, "..", "alive"))
	nodes := get[[]node](t, s, "catalog/nodes")
	require.Len(t, nodes, 9)
	for _, n := range nodes {
		require.Regexp(t, `^\w+$`, n.Node)
		require.Equal(t, n.ID, get[struct{ Node node }](t, s, "catalog/node/"+n.Node).Node.ID)
	}
}

func TestUnsupportedRequestsNameTheCause(t *testing.T) {
	for request, want := range map[string]string{
		"GET health/service/web?filter=Service.Port==1": `400 .*"filter" is not supported.*tag, node-meta, passing`,
		"GET catalog/services?near=_agent":              `400 .*"near" is not supported`,
		"GET health/service/web?consistent":             `400 .*eventually consistent`,
		"GET health/service/web?tag=a;b":                `400 .*malformed`,
		"GET health/service/web?passing=maybe":          `400 .*"passing" must be`,
		"GET catalog/service/web?passing":               `400 .*"passing" is not supported`,
		"GET catalog/services?tag=v1":                   `400 .*"tag" is not supported`,
		"GET catalog/services?dc=dc2":                   `400 .*consul.datacenter`,
		"GET catalog/services?ns=team":                  `400 .*no namespaces`,
		"GET catalog/services?index=-1":                 `400 .*"index" must be`,
		"GET catalog/services?wait=5":                   `400 .*"wait" must be`,
		"GET health/state/broken":                       `400 .*"broken" is not any`,
		"GET kv/a":                                      `403 .*consul.kv`,
		"GET kv/":                                       `400 .*key is missing`,
		"GET kv/a?cas=1":                                `400 .*"cas" is not supported`,
		"PUT kv/a?cas=1":                                `501 .*state apply.*lock run`,
		"DELETE kv/a":                                   `501 .*state apply`,
		"PUT txn":                                       `501 .*state apply`,
		"PUT session/create":                            `501 .*lock run`,
		"GET session/list":                              `501 .*lock run`,
		"PUT agent/service/register":                    `403 .*consul.register`,
		"GET agent/service/deregister/pg/p1":            `501 .*PUT /v1/agent/service/register`,
		"DELETE catalog/services":                       `501 .*DELETE "/v1/catalog/services" is not supported`,
	} {
		method, path, _ := strings.Cut(request, " ")
		w := example().do(method, path)
		require.Regexp(t, "^"+want, fmt.Sprint(w.Code, " ", w.Body), request)
	}
}

func TestEveryRouteFailsUntilSynced(t *testing.T) {
	fill := strings.NewReplacer("/v1/", "", "{service}", "web", "{node}", "a", "{state}", "any", "{id...}", "one")
	for _, r := range routes {
		w := new(source).do("GET", fill.Replace(r.path))
		require.Equal(t, "503 p2pnode: not synced\n", fmt.Sprint(w.Code, " ", w.Body), r.path)
	}
}

func TestALeavingNodeRefusesQueriesInsteadOfOmittingItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := example()
		blocking := fmt.Sprint("catalog/node/a?index=", s.Load().Index())
		time.AfterFunc(time.Second, func() { s.apply(member(1, "a", "left")) })
		for _, path := range []string{blocking, "catalog/nodes", "health/service/web"} {
			w := s.do("GET", path)
			require.Equal(t, http.StatusServiceUnavailable, w.Code, path)
			require.Contains(t, w.Body.String(), "the node is stopping")
		}
	})
}

func TestQueryBlocksUntilItsResultChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := example()
		blocks := func(path, params string) (seconds float64) {
			start := time.Now()
			get[any](t, s, path+"?index="+s.do("GET", path).Header().Get("X-Consul-Index")+params)
			return time.Since(start).Seconds()
		}
		require.InDelta(t, 33, blocks("health/service/web", "&wait=32s"), 2)
		require.InDelta(t, 310, blocks("catalog/services", ""), 10)
		require.InDelta(t, 620, blocks("catalog/services", "&wait=9h"), 20)
		for _, foreign := range []string{"0", "7", "99999999"} {
			require.Zero(t, blocks("health/service/web", "&index="+foreign))
		}

		after := func(d time.Duration, u service.Update) { time.AfterFunc(d, func() { s.apply(u) }) }
		after(10*time.Second, member(1, "a", "alive", web("one", "v1", "EU")))
		after(20*time.Second, member(3, "c", "alive", web("crashed")))
		require.InDelta(t, 20, blocks("health/service/web", ""), 1, "only the second change is of this service")
		after(10*time.Second, member(6, "f", "alive", service.Entry{Name: "new", ID: "new", Port: 1}))
		require.InDelta(t, 10, blocks("health/service/new", ""), 1, "the first instance")
		after(10*time.Second, member(6, "f", "alive"))
		require.InDelta(t, 10, blocks("health/service/new", ""), 1, "the last instance")
	})
}

func TestManualListsExactlyTheRoutes(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/consul.md")
	require.NoError(t, err)
	var listed, served []string
	for line := range strings.Lines(strings.NewReplacer("`", "", " ", "").Replace(string(page))) {
		if cells := strings.Split(line, "|"); strings.HasPrefix(line, "|/v1/") {
			listed = append(listed, cells[1]+" "+cells[2])
		}
	}
	for _, r := range routes {
		served = append(served, r.path+" "+strings.Join(r.filters, ","))
	}
	served = append(served, kvPath+"{key...} "+strings.Join(kvParams, ","))
	for _, r := range writeRoutes {
		served = append(served, r.path+" "+strings.Join(r.params, ","))
	}
	require.Equal(t, served, listed)
}

func TestStaleAndRestartingInstancesPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lost, restarting := new(source), member(2, "b", "dead", web("x")), member(3, "c", "left", web("y"))
		lost.Node.StaleSince, restarting.Node.Restarting = time.Now().Add(-time.Minute), true
		s.Store(service.NewCatalog(1).With(lost, restarting))
		const path = "health/service/web?passing"
		entries := get[[]healthEntry](t, s, path)
		require.Len(t, entries, 2)
		require.Equal(t, passing, entries[0].Checks[0].Status)
		require.Contains(t, entries[0].Checks[0].Output, "stale")
		require.Equal(t, "60000", s.do("GET", path).Header().Get("X-Consul-LastContact"))
	})
}
