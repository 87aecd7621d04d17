package api_test

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// do sends "METHOD PATH BODY" with headers, which are pairs of name and value. It returns "STATUS BODY" and the index.
func (c consulListener) do(request string, headers ...string) (result string, index uint64) {
	parts := strings.SplitN(request+" ", " ", 3)
	r, _ := http.NewRequest(parts[0], strings.TrimSuffix(c.url, "health/service/web")+parts[1], strings.NewReader(parts[2]))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	response, err := c.client.Do(r)
	if err != nil {
		return err.Error(), 0
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	index, _ = strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64)
	return strings.TrimSpace(fmt.Sprintf("%d %s", response.StatusCode, body)), index
}

// expect sends each request in turn, and matches its result with the pattern that follows it.
func (c consulListener) expect(t *testing.T, token string, requestsAndPatterns ...string) {
	t.Helper()
	for i := 0; i < len(requestsAndPatterns); i += 2 {
		got, _ := c.do(requestsAndPatterns[i], "X-Consul-Token", token)
		require.Regexp(t, "^"+requestsAndPatterns[i+1], got, requestsAndPatterns[i])
	}
}

// write commits KEY=VALUE, or deletes a bare KEY.
func (c consulListener) write(t *testing.T, changes ...string) {
	var mutations []gossipstate.Mutation
	for _, change := range changes {
		key, value, set := strings.Cut(change, "=")
		m := gossipstate.Mutation{Key: key, Delete: !set}
		if set {
			m.Value = []byte(value)
		}
		mutations = append(mutations, m)
	}
	topic, err := c.node.Topic("")
	require.NoError(t, err)
	_, err = topic.Write(t.Context(), mutations...)
	require.NoError(t, err)
}

func TestConsulShowsOnlyTheListedPrefixes(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, "127.0.0.1:0")
	c.write(t, "app/a=1", "app/db/host=h", "app/db/port=", "app//../x=odd", "apple=secret", "~/own=secret", "web/a=2")
	c.expect(t, "",
		"GET kv/app/a?raw", "200 1$",
		"GET kv/app%2Fdb%2Fport", `200 \[{"LockIndex":0,"Flags":0,"Key":"app/db/port","Value":null,`,
		"GET kv/app//../x?raw", "200 odd$",
		"GET kv/app/db", "404$",
		"GET kv/app/db?keys", `200 \["app/db/host","app/db/port"\]`,
		"GET kv/app/?keys&separator=/", `200 \["app//","app/a","app/db/"\]`,
		"GET kv/?keys&separator=/", `200 \["app/","web/"\]`,
		"GET kv/ap?keys&separator=/", `200 \["app/"\]`,
		"GET kv/apple", "403 .*consul.kv",
		"GET kv/~/own", "404$",
		"GET kv/app/a?consistent", "400 .*consul.ignore_consistent")
}

func TestConsulKeyQueryBlocksUntilAWholeBatch(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, "127.0.0.1:0")
	after := func(path string, changes ...string) string {
		_, was := c.do("GET " + path)
		require.NotZero(t, was)
		var result string
		var is uint64
		done := make(chan struct{})
		go func() {
			defer close(done)
			result, is = c.do(fmt.Sprintf("GET %s&index=%d", path, was))
		}()
		c.write(t, "hidden="+path)
		c.write(t, changes...)
		<-done
		require.Greater(t, is, was)
		return result
	}
	require.Equal(t, "200 1", after("kv/app/a?raw", "app/a=1"))
	require.Equal(t, `200 ["app/b","web/c"]`, after("kv/?keys", "app/a", "app/b=1", "web/c=1"))
	require.Equal(t, "404", after("kv/app/?recurse", "app/b"))
	_, index := c.do("GET kv/web/c")
	c.expect(t, "", fmt.Sprint("GET kv/web/c?raw&wait=10ms&index=", index), "200 1")
}

func TestConsulRegistration(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, "127.0.0.1:0")
	const register = `PUT agent/service/register {"name": "pg", "id": "pg/p1", "port": 5441, "address": "127.0.0.1", "check": {"ttl": "1h"}}`
	for _, header := range []string{"Origin", "Sec-Fetch-Site"} {
		got, _ := c.do(register, header, strings.TrimSuffix(c.url, "/v1/health/service/web"))
		require.Regexp(t, "^403 .*web pages", got)
	}
	c.expect(t, "",
		register, "200$",
		"GET agent/checks", `200 {"service:pg/p1":.*"Status":"critical"`,
		"PUT agent/check/pass/service%3Apg%2Fp1", "200$",
		"GET health/service/pg?passing", `200 .*"Service":{"ID":"pg/p1",.*"Meta":{},`,
		"PUT agent/service/maintenance/pg/p1?enable=true&reason=upgrade", "200$",
		"GET agent/health/service/name/pg", `503 .*"_service_maintenance:pg/p1".*"upgrade"`,
		"PUT agent/service/maintenance/pg/p1?enable=false", "200$",
		"PUT agent/check/fail/service:pg/p1?note=full", "200$",
		"GET health/checks/pg", `200 .*"Status":"critical".*"Output":"full"`,
		"PUT agent/service/deregister/pg/p1", "200$",
		"PUT agent/check/pass/service:pg/p1", "500 .*does not have associated TTL",
		`PUT agent/service/register {"Name": "a", "Port": 1, "Check": {"CheckID": "beat", "TTL": "1h", "Status": "passing"}}`, "200$",
		"GET agent/checks", `200 {"beat":.*"Status":"passing"`,
		`PUT agent/check/update/beat {"Status": "warning"}`, "200$",
		"GET agent/checks", `200 {"beat":.*"Status":"warning"`,
		`PUT agent/service/register {"Name": "b", "Port": 1, "Check": {"CheckID": "beat", "TTL": "1h"}}`, "400 .*another instance",
		`PUT agent/service/register {"Name": "b", "Port": -1}`, "400 .*port",
		`PUT agent/service/register {"Name": "cron"}`, "200$",
		"GET catalog/service/cron", `200 .*"ServicePort":0,`,
		`PUT agent/service/register {"Name": "`+strings.Repeat("b", 70000), "400 .*64 KiB")
}

func TestConsulAppliesScopesAndLimitsOfTokens(t *testing.T) {
	t.Parallel()
	c := serveConsul(t, ":0")
	const register = `PUT agent/service/register {"Port": 1, "Check": {"TTL": "1h"}, "Name": `
	c.expect(t, "", register+`"db"}`, "403 .*no valid token")
	c.expect(t, "read-secret", register+`"db"}`, "403 .*scope", "PUT agent/service/deregister/db", "403 .*scope")
	c.expect(t, "admin-secret", register+`"db"}`, "200")

	keys := c.createToken(t, `"name":"keys","prefix":"app/"`)
	c.expect(t, keys, "GET kv/app/a", "404", "GET kv/web/a", "403 .*limited", "GET kv/?recurse", "403", register+`"web"}`, "403 .*limited")

	web := c.createToken(t, `"name":"web","limits":{"services":["web"]}`)
	c.expect(t, web,
		register+`"Web", "ID": "web/1"}`, "200",
		"PUT agent/check/pass/service:web/1", "200",
		"GET health/service/web", "200 .*web/1",
		"GET agent/self", "200",
		register+`"other"}`, "403 .*limited",
		register+`"web", "ID": "db"}`, "403 .*limited",
		"PUT agent/check/fail/service:db", "403 .*limited",
		"PUT agent/check/deregister/service:db", "403 .*limited",
		`PUT agent/check/register {"Name": "x", "ServiceID": "db", "TTL": "1h"}`, "403 .*limited",
		"PUT agent/service/maintenance/db?enable=true", "403 .*limited",
		"PUT agent/service/deregister/db", "403 .*limited",
		"PUT agent/maintenance?enable=true", "403 .*limited",
		"GET health/service/db", "403 .*limited",
		"GET agent/checks", "403 .*limited",
		"GET kv/app/a", "403 .*limited")

	expired := c.createToken(t, `"name":"old","expires_seconds":1`)
	require.Eventually(t, func() bool {
		return callWithToken(t.Context(), handlerOf(c.Server), expired, "GET /livez", "").status == http.StatusUnauthorized
	}, time.Minute, 50*time.Millisecond)
	c.expect(t, expired, register+`"web"}`, "403 .*no valid token")
}
