package api_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	registerAt   = `PUT agent/service/register {"Address": "127.0.0.1", "Port": 80, `
	noInstance   = `200 \[\]$`
	someInstance = `200 \[{`
)

func TestConsulSealedVaultIsNotPassing(t *testing.T) {
	t.Parallel()
	const (
		vault = `"Name": "vault", "ID": "vault:8200"`
		check = `PUT agent/check/register {"ID": "v:seal", "ServiceID": "vault:8200",
			"TTL": "1h", "Status": "critical"}`
		passing = "GET health/service/vault?passing"
	)
	c := serveConsul(t, "127.0.0.1:0")
	c.expect(t, "",
		check, "500 .*register it first",
		registerAt+vault+"}", "200", check, "200", passing, noInstance,
		registerAt+vault+`, "Tags": ["standby"]}`, "200", passing, noInstance,
		"PUT agent/check/pass/v:seal", "200", passing, someInstance,
		registerAt+vault+`, "Tags": ["active"]}`, "200", passing, someInstance,
		check, "200", passing, noInstance,
		registerAt+`"Name": "other", "Check": {"ID": "v:seal", "TTL": "1h"}}`, "400 .*another instance",
		"PUT agent/check/deregister/v:seal", "200", passing, someInstance,
		"PUT agent/check/deregister/v:seal", "200",
		check, "200",
		`PUT agent/service/register?replace-existing-checks {"Port": 80, `+vault+"}", "200",
		"PUT agent/check/pass/v:seal", "500",
		`PUT agent/check/register {"Name": "disk", "TTL": "1h"}`, "400 .*set ServiceID",
		`PUT agent/check/register {"Name": "x", "ServiceID": "vault:8200", "Args": ["true"]}`, "400 .*script")
}

func TestConsulInstancePassesOnlyWithAllItsChecks(t *testing.T) {
	t.Parallel()
	const passing = "GET health/service/web?passing"
	serveConsul(t, "127.0.0.1:0").expect(t, "",
		registerAt+`"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}, "Checks": [{"TTL": "1h"}]}`, "200",
		"GET health/state/critical", `200 \[{[^{]*"service:web:2"`, passing, noInstance,
		"PUT agent/check/pass/service:web:2", "200", passing, someInstance,
		"PUT agent/check/fail/service:web:1", "200", passing, noInstance,

		registerAt+`"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}`, "200",
		`PUT agent/check/register {"Name": "db", "ServiceID": "web", "TTL": "1h", "Status": "passing"}`, "200",
		passing, someInstance,
		"PUT agent/check/fail/service:web", "200", passing, noInstance,
		"PUT agent/check/deregister/service:web", "200", passing, someInstance)
}

func TestConsulCheckThatAnswers429Warns(t *testing.T) {
	t.Parallel()
	busy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTooManyRequests) }))
	defer busy.Close()
	c := serveConsul(t, "127.0.0.1:0")
	c.expect(t, "", registerAt+`"Name": "web", "Checks": [{"TTL": "1h", "Status": "passing"}, {"HTTP": "`+busy.URL+`", "Timeout": "1m"}]}`, "200")
	require.Eventually(t, func() bool {
		got, _ := c.do("GET health/state/warning")
		return strings.Contains(got, "HTTP 429")
	}, time.Minute, 10*time.Millisecond)
	c.expect(t, "",
		"GET health/state/critical", noInstance, "GET health/service/web?passing", noInstance,
		"GET agent/health/service/name/web", `429 .*"AggregatedStatus":"warning"`,
		"GET agent/checks", `200 .*"Status":"passing","Notes":"","Output":""`,
		"PUT agent/check/fail/service:web:1", "200", "GET agent/health/service/name/web", "503")
}

func TestConsulKeepsNamesAndRoutingFields(t *testing.T) {
	t.Parallel()
	const routing = `"Weights":{"Passing":7,"Warning":1},"TaggedAddresses":{"grpc":{"Address":"grpc://a:9","Port":9}}`
	serveConsul(t, "127.0.0.1:0").expect(t, "",
		registerAt+`"Name": "go.Shop", `+routing+"}", "200",
		registerAt+`"Name": "Orders"}`, "200",
		"GET health/service/go.shop", `200 .*"Service":"go.Shop".*"Meta":{},`+routing+`.*"ServiceName":"go.Shop"`,
		"GET catalog/service/go.Shop", `200 .*"ServiceTaggedAddresses":{"grpc"`,
		"GET health/service/go-shop", noInstance,
		"GET catalog/services", `200 {"Orders":\[\],"go.Shop":\[\]}`)
}

func TestConsulAcceptsTheChecksOfFabioAndSpring(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	probe := `{"HTTP": "` + server.URL + `", "Header": {}, "Interval": "10s"}`
	serveConsul(t, "127.0.0.1:0").expect(t, "",
		registerAt+`"Name": "fabio", "Checks": [{"CheckID": "f-ttl", "TTL": "1h"}, `+probe+"]}", "200",
		"PUT agent/check/pass/f-ttl", "200",
		"GET health/checks/fabio", `200 .*"f-ttl"[^}]*"passing".*"service:fabio:2"[^}]*"critical"`,
		registerAt+`"Name": "shop", "Tags": [], "Meta": {"secure": "false"}, "Check": `+probe+"}", "200",
		"GET health/checks/shop", `200 .*"service:shop"[^}]*"critical"`)
}

func TestConsulIndexesSuitLua(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, "127.0.0.1:0")
	c.write(t, "app/a=1")
	for _, path := range []string{"catalog/services", "health/service/web", "kv/app/a"} {
		result, index := c.do("GET " + path + "?index=1798500000000000")
		require.Regexp(t, "^200", result)
		require.Positive(t, index)
		require.Less(t, index, uint64(1e14))
	}
}

func TestConsulAcceptsTheChecksOfNomad(t *testing.T) {
	t.Parallel()
	const passing, check = "GET health/service/web?passing", `PUT agent/check/register {"ServiceID": "_nomad-task-8d-web", "TTL": "1h", `
	serveConsul(t, "127.0.0.1:0").expect(t, "",
		registerAt+`"Name": "web", "ID": "_nomad-task-8d-web"}`, "200", passing, someInstance,
		check+`"ID": "_nomad-check-29e2", "Name": "service: \"web\" check"}`, "200", passing, noInstance,
		"PUT agent/check/pass/_nomad-check-29e2", "200", passing, someInstance,
		check+`"Name": "Web is up"}`, "200", passing, noInstance,
		"GET agent/checks", `200 .*"CheckID":"Web is up"`,
		"PUT agent/check/pass/Web%20is%20up", "200", passing, someInstance)
}

func TestConsulInstanceDoesNotPassWithoutARefusedCheck(t *testing.T) {
	t.Parallel()
	const passing, check = "GET health/service/web?passing", `PUT agent/check/register {"ServiceID": "web", `
	c := serveConsul(t, "127.0.0.1:0")
	c.expect(t, "", registerAt+`"Name": "other", "Check": {"ID": "taken", "TTL": "1h"}}`, "200", registerAt+`"Name": "web"}`, "200")
	for fields, id := range map[string]string{
		`"ID": "c", "GRPC": "127.0.0.1:1"}`:                        "c",
		`"ID": "c", "Args": ["true"]}`:                             "c",
		`"ID": "c", "HTTP": "http://127.0.0.1/", "Method": "PUT"}`: "c",
		`"ID": "c", "HTTP": "ftp://user:secret@127.0.0.1/"}`:       "c",
		`"ID": "_service_maintenance:web", "TTL": "1h"}`:           "service:web:refused",
		`"ID": "taken", "TTL": "1h"}`:                              "service:web:refused",
		`"TTL": "1h"}`:                                             "service:web:refused",
	} {
		c.expect(t, "",
			check+fields, `400 .*critical until the check "`+id+`"`, passing, noInstance,
			"GET health/checks/web", `200 .*"Output":"the check was refused: [^@]*$`,
			"PUT agent/check/pass/"+id, "500 .*refused",
			registerAt+`"Name": "web", "Tags": ["new"]}`, "200", passing, noInstance,
			"PUT agent/check/deregister/"+id, "200", passing, someInstance)
	}
	c.expect(t, "",
		check+`"ID": "c", "GRPC": "127.0.0.1:1"}`, "400", passing, noInstance,
		check+`"ID": "c", "TTL": "1h", "Status": "passing"}`, "200", passing, someInstance,
		`PUT agent/check/register {"ServiceID": "none", "ID": "d", "GRPC": "127.0.0.1:1"}`, "400 [^;]*; a check is [^;]*$")

	const passes = `{"TTL": "1h", "Status": "passing"}`
	c.expect(t, "",
		registerAt+`"Name": "full", "Checks": [`+strings.Repeat(passes+",", 15)+passes+"]}", "200",
		"GET health/service/full?passing", someInstance,
		`PUT agent/check/register {"ServiceID": "full", "ID": "e", "TTL": "1h"}`, "400 .*maintenance",
		"GET health/service/full?passing", noInstance)
}
