package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/gossipstate/service/live"
)

func parse(t *testing.T, text string) (registration, error) {
	var body object
	require.NoError(t, json.Unmarshal([]byte(text), &body))
	r, err := parseRegistration(body)
	if err == nil {
		err = r.Validate()
	}
	return r, err
}

func TestRegistrationAcceptsAnySpelling(t *testing.T) {
	r, err := parse(t, `{"name": "PG", "enable_tag_override": true, "iD": "pg/p1", "PORT": 5441, "tags": ["primary", ""], "Checks": null,
		"Connect": {"Native": false}, "check": {"http": "https://127.0.0.1:8011/master", "interval": "5.0s", "Timeout": 2000000000,
		"Header": {"Accept": ["a", "b"]}, "tls_skip_verify": true, "Args": [], "DeregisterCriticalServiceAfter": "150.0s"}}`)
	require.NoError(t, err)
	require.Regexp(t, "^pg-p1-[0-9a-f]{16}$", r.ID)
	require.Equal(t, service.Definition{
		Name: "pg", ID: r.ID, Port: 5441, Tags: []string{"primary"},
		Meta:      map[string]string{metaName: "PG", metaID: "pg/p1", metaDeregisterAfter: "2m30s"},
		CheckHTTP: "https://127.0.0.1:8011/master", Interval: 5 * time.Second, Timeout: 2 * time.Second,
		CheckHeaders: map[string]string{"Accept": "a, b"}, CheckSkipVerify: true, WarnAfter: neverWarn,
	}, r.Definition)
}

func TestFailuresBeforeWarningDoNotMakeACheckCritical(t *testing.T) {
	r, err := parse(t, `{"Name": "web", "Check": {"TCP": "127.0.0.1:1", "FailuresBeforeWarning": 1, "FailuresBeforeCritical": 5}}`)
	require.NoError(t, err)
	require.Equal(t, []int{1, 5}, []int{r.WarnAfter, r.Fall})
}

func TestRegistrationRefusesWhatItWouldNotHonour(t *testing.T) {
	for fields, want := range map[string]string{
		`"Check": {"Args": ["true"], "Interval": "1s"}`:                         "cannot run a script",
		`"Checks": [{"script": "true", "TTL": "1s"}]`:                           "cannot run a script",
		`"Check": {"GRPC": "127.0.0.1:1"}`:                                      `"GRPC" is not supported`,
		`"Check": {"HTTP": "http://127.0.0.1/", "Method": "POST"}`:              "use GET",
		`"Checks": [{"TTL": "1s"}, {"TTL": "2s", "ID": "service:web:1"}]`:       "two checks",
		`"Checks": [` + strings.Repeat(`{"TTL": "1s"},`, 16) + `{"TTL": "1s"}]`: "at most 16",
		`"Checks": [{"TTL": "1s"}, {"TCP": "nowhere"}]`:                         "HOST:PORT",
		`"Connect": {"SidecarService": {}}`:                                     `"Connect" is not supported`,
		`"Weights": {"Warning": 1}`:                                             "from 1 to 65535",
		`"TaggedAddresses": {"wan": {"Address": "a; b"}}`:                       "without spaces",
		`"name": "a/b"`:                                   "the name",
		`"Check": {"Interval": "1s"}`:                     "HTTP, TCP and TTL",
		`"Check": {"TTL": "soon"}`:                        `"TTL" has a value of the wrong`,
		`"Check": {"TTL": "1s", "CheckID": "serfHealth"}`: "reserved",
		`"Connect": {"Native": true}`:                     `"Connect" is not supported`,
		`"Meta": {"consul-id": "other"}`:                  "reserved",
		`"ID": "a b"`:                                     "the ID",
		`"ID": "a/../b"`:                                  "the ID",
	} {
		_, err := parse(t, `{"Name": "web", "Port": 80, `+fields+`}`)
		require.ErrorContains(t, err, want, fields)
	}
}

func TestIDsMapToDistinctLabelsAndBack(t *testing.T) {
	taken := map[string]bool{}
	for _, id := range []string{"pg-p1", "pg/p1", "pg:p1", "PG/p1", "_", "[::1]:80", strings.Repeat("a.", 127)} {
		e := &service.Entry{ID: nativeID(id), Meta: map[string]string{metaID: id}}
		require.NoError(t, service.CheckName("id", e.ID))
		require.Equal(t, id, idOf(e))
		require.False(t, taken[e.ID])
		taken[e.ID] = true
	}
	require.Equal(t, "web", idOf(&service.Entry{ID: "web", Meta: map[string]string{metaID: "pg/p1"}}), "metadata cannot claim another ID")
}

// registry is a Registry of node 1 whose checks change only when they are renewed.
type registry struct {
	Registry
	*source
	mu      sync.Mutex
	entries map[string]service.Entry
}

func (r *registry) change(f func()) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
	r.apply(member(1, "a", "alive", slices.Collect(maps.Values(r.entries))...))
	return nil
}

func (r *registry) Redefine(
	_ context.Context, id string, edit func(service.Definition) (service.Definition, error),
) error {
	d, err := edit(service.Definition{})
	if err != nil {
		return err
	}
	return r.change(func() { r.entries[id] = service.Record{}.Redefined(d, false).At(1) })
}

func (r *registry) Deregister(_ context.Context, id string) error {
	return r.change(func() { delete(r.entries, id) })
}

func (r *registry) RenewCheck(_ context.Context, id, name string, failure error) error {
	return r.change(func() {
		old := service.Record{Entry: r.entries[id]}
		r.entries[id] = old.MapChecks(func(n string, c service.Record) service.Record {
			if n == name {
				c = c.WithResult(1, failure)
				c.Pending = false
			}
			return c
		}).Entry
	})
}

func (r *registry) Own(_ context.Context, id string) (service.Entry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, found := r.entries[id]; found {
		return e, nil
	}
	return service.Entry{}, live.ErrNotRegistered
}

func TestInstanceThatStaysCriticalIsDeregistered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := example()
		cfg := s.config()
		cfg.Registry = &registry{source: s, entries: map[string]service.Entry{}}
		h := New(cfg)
		go h.Run(t.Context())
		send := func(path, body string) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/agent/"+path, strings.NewReader(body)))
			require.Equal(t, 200, w.Code, w.Body)
		}
		remainAfter := func(d time.Duration, want string) {
			time.Sleep(d)
			require.ElementsMatch(t, strings.Fields(want), slices.Collect(maps.Keys(get[map[string]any](t, s, "agent/services"))))
		}
		for id, after := range map[string]string{"silent/1": "1s", "slow": "2m", "recovers": "1m", "warns": "1m", "healthy": "1m", "kept": "0s"} {
			send("service/register", fmt.Sprintf(`{"Name": "web", "ID": %q, "Check": {"TTL": "1s", "DeregisterCriticalServiceAfter": %q}}`, id, after))
		}
		send("check/pass/service:healthy", "")
		send("check/warn/service:warns", "")
		remainAfter(51*time.Second, "silent/1 slow recovers warns healthy kept")
		send("check/pass/service:recovers", "")
		send("check/update/service:recovers", `{"status": "critical"}`)
		send("check/warn/service:warns", "")
		remainAfter(20*time.Second, "slow recovers warns healthy kept")
		remainAfter(time.Minute, "warns healthy kept") // the checks of this registry do not expire
		send("service/deregister/warns", "")

		for _, id := range []string{"a", "b"} { // only the check that has the setting counts
			send("service/register", `{"Name": "`+id+`",
				"Checks": [{"TTL": "1s", "DeregisterCriticalServiceAfter": "1m"}, {"TTL": "1s"}]}`)
		}
		for _, want := range []string{"healthy kept a b", "healthy kept a"} {
			send("check/pass/service:a:1", "")
			send("check/pass/service:b:2", "")
			remainAfter(41*time.Second, want)
		}
	})
}

func TestInvalidMetadataOfAMemberIsIgnored(t *testing.T) {
	got := instanceOf(&service.Instance{Name: "web", Meta: map[string]string{
		metaName: "db", metaWeights: `{"Passing":-1}`, metaAddresses: `{"wan":{"Address":"a; b"}}`,
	}})
	require.Equal(t, "web", got.Service)
	require.Equal(t, weights{1, 1}, got.Weights)
	require.Empty(t, got.TaggedAddresses)
}

func TestInstanceThatWarnsHasItsOwnWeight(t *testing.T) {
	e := service.Entry{Meta: map[string]string{metaWeights: `{"Passing":10,"Warning":1}`}}
	require.EqualValues(t, 10, Weight(&e))
	e.Warning = true
	require.EqualValues(t, 1, Weight(&e))
}
