package e2e

// This test sends the requests of Consul's clients to a node and to Consul itself, and compares the responses.

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/testkit/need"
	"github.com/p2pnode/p2pnode/testnet/testkit/porttest"
)

// clientRequests were recorded from the consul command, consul-template, Traefik, Patroni and the libraries for Go, Node.js and Python.
// Those with further checks were written by hand.
const clientRequests = `PUT agent/service/register {"Name":"web","Port":80,"Tags":["v2"],"Check":null,"Checks":null}
PUT agent/service/register {"name": "p", "port": 1}
PUT agent/service/register {"Name":"js","ID":"js-1","Port":81,"Check":{"TTL":"10s","DeregisterCriticalServiceAfter":"1m"}}
PUT agent/service/register {"name": "pg", "enabletagoverride": true, "id": "pg/p1", "port": 5441, "check": {"ttl": "150.0s"}}
PUT agent/check/pass/service%3Ajs-1
PUT agent/check/update/service:js-1 {"Status":"passing","Output":""}
PUT agent/check/pass/unknown
PUT agent/check/register {"ID":"sealed","Name":"sealed","ServiceID":"js-1","TTL":"1m","Status":"critical"}
PUT agent/check/register {"Name":"orphan","ServiceID":"unknown","TTL":"1m"}
PUT agent/check/fail/sealed
PUT agent/check/deregister/sealed
PUT agent/check/deregister/unknown
PUT agent/service/register {"Name":"a.B","Port":82,"Checks":[{"TTL":"1m"},{"TTL":"1m"}]}
PUT agent/check/pass/service:a.B:2
PUT agent/service/maintenance/p?enable=true&reason=
PUT agent/service/maintenance/unknown?enable=true
GET agent/members?segment=_all
GET agent/self
GET agent/checks
GET agent/services
GET agent/service/web
GET agent/health/service/name/web?format=json
GET agent/health/service/name/pg
GET agent/health/service/name/unknown
GET catalog/services
GET catalog/service/web
GET catalog/nodes?near=_agent
GET catalog/node/n1
GET catalog/node-services/n1
GET catalog/datacenters
GET health/state/any
GET health/service/web?passing=1&stale=&tag=v2&wait=1ms
GET health/service/web?cached=&passing=1
GET health/service/web?consistent=&passing=true
GET health/service/web?index=0&near=_agent
GET health/service/unknown
GET status/leader
GET kv/app/a
GET kv/app%2Fa?stale=&wait=1ms
GET kv/app/a?raw
GET kv/app/?recurse=
GET kv/app?consistent=&recurse=&wait=1ms
GET kv/app/?keys=&separator=%2F
GET kv/app%2F?keys=true
GET kv/app/none?stale=
GET kv/app/none?recurse=1
GET kv/app/none?keys
GET kv/
PUT agent/service/deregister/pg/p1
PUT agent/service/deregister/unknown`

var (
	// absentFields describe Connect and Consul's own agent. The last is the service under which Consul lists its servers.
	absentFields = []string{"Proxy", "Connect", "ServiceProxy", "ServiceConnect", "ContentHash", "DebugConfig", "Coord", "Revision", "consul"}
	// dataFields are maps whose keys are data.
	dataFields = []string{"Meta", "NodeMeta", "Tags", "Stats", "Definition"}
)

// shapeFaults returns the places where got lacks a field of want, or has another type there.
func shapeFaults(path string, want, got any) (faults []string) {
	if want != nil && fmt.Sprintf("%T", want) != fmt.Sprintf("%T", got) {
		return []string{fmt.Sprintf("%s is %T, not %T", path, got, want)}
	}
	switch want := want.(type) {
	case []any:
		got := got.([]any)
		if len(want) > 0 && len(got) > 0 {
			return shapeFaults(path+"[]", want[len(want)-1], got[len(got)-1])
		} else if len(want) != len(got) && !strings.HasSuffix(path, "Tags") && !strings.HasSuffix(path, ".Checks") {
			return []string{fmt.Sprintf("%s has %d items, not %d", path, len(got), len(want))}
		}
	case map[string]any:
		if slices.Contains(dataFields, path[strings.LastIndex(path, ".")+1:]) {
			return nil
		}
		for name, value := range want {
			if !slices.Contains(absentFields, name) {
				faults = append(faults, shapeFaults(path+"."+name, value, got.(map[string]any)[name])...)
			}
		}
	}
	return faults
}

// consulResponse is what a client sees. Body is nil unless it is JSON.
type consulResponse struct {
	Status   int
	HasIndex bool
	Body     any
}

func askConsul(t testing.TB, server, request string) (r consulResponse) {
	parts := strings.SplitN(request, " ", 3)
	req, err := http.NewRequestWithContext(t.Context(), parts[0], "http://"+server+"/v1/"+parts[1], strings.NewReader(strings.Join(parts[2:], "")))
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	_ = json.Unmarshal(body, &r.Body)
	r.Status, r.HasIndex = response.StatusCode, response.Header.Get("X-Consul-Index") != ""
	return r
}

// startConsul runs Consul in memory on loopback, and returns its HTTP address and its Serf port. settings are further lines of HCL.
func startConsul(t testing.TB, name string, settings ...string) (addr string, serf int) {
	addr, serf = reserveAddress(t), porttest.Reserve(t)
	ports := fmt.Sprintf("ports {http = %s, serf_lan = %d, server = %d, serf_wan = -1, dns = -1, grpc = -1}",
		portOfAddress(addr), serf, porttest.Reserve(t))
	startThirdParty(t, nil, "consul", "agent", "-dev", "-bind", "127.0.0.1", "-node", name, "-log-level", "warn",
		"-hcl", strings.Join(append(settings, "disable_update_check = true", ports), "\n"))
	return addr, serf
}

func TestResponsesHaveTheShapeOfConsuls(t *testing.T) {
	need.Programs(t, "consul")
	t.Parallel()
	consul, _ := startConsul(t, "n1")
	listener := reserveAddress(t)
	n := consulNet{upEach(t, consulSettings(listener)), listener}
	n.awaitCatalog(consul)
	n.awaitCatalog(listener)
	for _, key := range []string{"app/a", "app/db/host"} {
		n.cli("n1", "state", "set", key, "1")
		require.Equal(t, http.StatusOK, askConsul(t, consul, "PUT kv/"+key+" 1").Status)
	}
	for request := range strings.SplitSeq(clientRequests, "\n") {
		want, got := askConsul(t, consul, request), askConsul(t, listener, request)
		require.Equal(t, want.Status, got.Status, request)
		require.True(t, got.HasIndex || !want.HasIndex, request)
		require.Empty(t, shapeFaults("", want.Body, got.Body), request)
		if strings.Contains(request, "keys") {
			require.Equal(t, want.Body, got.Body, request)
		}
	}
}
