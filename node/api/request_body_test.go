package api_test

import (
	"fmt"
	"net/http"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
)

// repeated joins copies of element, in which # stands for a counter, up to about size bytes.
func repeated(element string, size int) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		b.WriteString(strings.ReplaceAll(element, "#", fmt.Sprint(i)) + ",")
	}
	return strings.TrimSuffix(b.String(), ",")
}

// The bytes that a request allocates are a count, which does not depend on the speed of the machine.
func TestBadRequestIsCheapOnEveryRoute(t *testing.T) {
	const size, maxAllocated, maxAnswer = 1_000_000, 32 << 20, 32 << 10 // the size is within the default limit of a body
	n, _, _ := realNode(t)
	s, err := New(n, tokenConfig(t))
	require.NoError(t, err)
	send := func(request, body string) answer {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		a := callWithToken(t.Context(), handlerOf(s), "admin-secret", request, body)
		runtime.ReadMemStats(&after)
		what := fmt.Sprintf("%.60s %.60s", request, body)
		assert.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(maxAllocated), what)
		assert.Less(t, len(a.body), maxAnswer, what)
		return a
	}
	members, long := "{"+repeated(`"m#":{}`, size)+"}", `"`+strings.Repeat("x", size)+`"`
	objects := "[" + repeated("{}", size) + "]"
	values := []string{members, objects, "[" + repeated("0", size) + "]", strings.Repeat("[", size)}
	documents := append([]string{"{" + long + ":0}", long, `{"schema":"p2pnode.backup/v1","a":` + objects + "}"}, values...)
	parameters := "?" + strings.ReplaceAll(repeated("p#=1", 30_000), ",", "&")

	root, bodies := apiContract().root, 0
	for path, methods := range objectAt(root, "paths") {
		for method, op := range objectAt(methods) {
			request := strings.ToUpper(method) + " " + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "1")
			if path != "/metrics" && path != "/openapi.json" { // they ignore parameters
				require.Equal(t, node.CodeValidation, send(request+parameters, "").code(), request)
			}
			if objectAt(op, "requestBody") == nil {
				continue
			}
			ref, isJSON := objectAt(op, "requestBody", "content", "application/json", "schema")["$ref"].(string)
			for _, body := range documents {
				if a := send(request, body); isJSON {
					require.Contains(t, []string{node.CodeValidation, node.CodeValueTooLarge}, a.code(), request)
				}
			}
			for name := range objectAt(root, "components", "schemas", strings.TrimPrefix(ref, "#/components/schemas/"), "properties") {
				for _, value := range values {
					a := send(request, fmt.Sprintf("{%q:%s}", name, value))
					require.GreaterOrEqual(t, a.status, http.StatusBadRequest, "%s %s", request, name)
					bodies++
				}
				send(request, fmt.Sprintf(`{%q:%s,"unknown":0}`, name, long))
			}
		}
	}
	require.Greater(t, bodies, 100)

	lines := send("POST /v1/jobs", `{"kind":"exec","program":"p","input":"`+strings.Repeat(`\n`, size)+`"}`)
	require.Contains(t, lines.body, "the list has 1000000 items")
	keys := send("POST /v1/txn", `{"delete":[`+repeated(`"k"`, size)+`]}`)
	require.Equal(t, node.CodeValueTooLarge, keys.code())
}

func TestBodyFaultsAreLocated(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	for body, want := range map[string]string{
		`{"set":[{"key":"a","value":""},{"key":"b"}]}`: "body.set[1]: expected required property value",
		`{"set":[{"key":null,"value":""}]}`:            "body.set[0].key: expected string",
		`{"set":null,"prune":"a","PRUNE":""}`:          "body.prune: expected length >= 1",
		`{"delete":["a",{}]}`:                          "body.delete[1]: expected string",
		`{"delete":["a"],"other":1}`:                   "body.other: unexpected property",
		`{"delete":["a"`:                               "body: ends too early",
		`{} {}`:                                        "body: is not JSON",
		` `:                                            "body: ends too early",
	} {
		e := s.raw("POST", txnPath, body).problem(t)
		require.ErrorContains(t, &e, want, body)
	}
}

// A bodyCheck knows only some of the keywords that apply to arrays and objects.
func TestRequestSchemasUseOnlyCheckedKeywords(t *testing.T) {
	t.Parallel()
	root := apiContract().root
	var visit func(schema jsonObject)
	visit = func(schema jsonObject) {
		if schema == nil {
			return
		}
		if ref, ok := schema["$ref"].(string); ok {
			schema = objectAt(root, "components", "schemas", strings.TrimPrefix(ref, "#/components/schemas/"))
		}
		require.Contains(t, schema, "type")
		for keyword := range strings.FieldsSeq("oneOf anyOf allOf not uniqueItems minProperties dependentRequired") {
			require.NotContains(t, schema, keyword)
		}
		visit(objectAt(schema, "items"))
		visit(objectAt(schema, "additionalProperties"))
		for _, property := range objectAt(schema, "properties") {
			visit(objectAt(property))
		}
	}
	for _, methods := range objectAt(root, "paths") {
		for _, op := range objectAt(methods) {
			visit(objectAt(op, "requestBody", "content", "application/json", "schema"))
		}
	}
}
