package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// The latest release and the current binary each list their interface, one line per item. Items may be added, but not removed.
func TestCompatInterface(t *testing.T) {
	t.Parallel()
	binary := testbin.Release(t, testbin.Latest)
	released, current := upMixed(t, binary).using(binary), up(t, 1)
	for _, part := range []struct {
		name string
		list func(testNet) []string
	}{
		{"commands and flags", func(n testNet) []string { return listCommands(n) }},
		{"config keys", listConfigKeys},
		{"error slugs", listErrorSlugs},
		{"HTTP API", listHTTPAPI},
		{"JSON output", listJSONOutput},
	} {
		t.Run(part.name, func(t *testing.T) {
			requireKept(t, part.list(testNet{t, released.o, released.l}), part.list(testNet{t, current.o, current.l}))
		})
	}
	t.Run("metrics", func(t *testing.T) {
		want, n := listMetrics(testNet{t, released.o, released.l}), testNet{t, current.o, current.l}
		require.NotEmpty(t, want)
		n.poll(n.within(soon), "all metrics of the release", func() (any, bool) { // some appear only after a background task has run
			gone := missing(want, listMetrics(n))
			return gone, len(gone) == 0
		})
	})
}

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z][a-z0-9-]*) +[A-Z]`)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[a-z0-9-]+)( \S+)?  `)
)

// listCommands lists a command, its flags and, recursively, its subcommands, from the help output.
func listCommands(n testNet, path ...string) []string {
	name := strings.Join(append([]string{"p2pnode"}, path...), " ")
	_, help, found := strings.Cut(n.cli("n1", append(path, "--help")...), "\nUsage:\n")
	require.True(n.t, found, "the help of %s has no usage section", name)
	commands, flags, found := strings.Cut(help, "Flags:\n")
	require.True(n.t, found, "the help of %s has no flags section", name)
	commands, _, _ = strings.Cut(commands, "\nExamples:\n")
	items := []string{name}
	for _, m := range helpFlag.FindAllStringSubmatch(flags, -1) {
		short, long, value := m[1], m[2], ""
		if m[3] != "" {
			value = " VALUE"
		}
		items = append(items, name+" "+long+value)
		if short != "" {
			items = append(items, name+" "+short+" for "+long)
		}
	}
	for _, m := range helpCommand.FindAllStringSubmatch(commands, -1) {
		if m[1] != "p2pnode" { // a usage line
			items = append(items, listCommands(n, append(slices.Clone(path), m[1])...)...)
		}
	}
	return items
}

func listConfigKeys(n testNet) (items []string) {
	var config struct{ Settings []struct{ Key string } }
	require.NoError(n.t, json.Unmarshal([]byte(n.cli("n1", "config", "show", "--json")), &config))
	for _, s := range config.Settings {
		items = append(items, s.Key)
	}
	return items
}

func listErrorSlugs(n testNet) (items []string) {
	announced := announcedChanges(n.t)
	for _, e := range jsonObjects(n.t, n.cli("n1", "errors", "--json")) {
		if !announced[fmt.Sprint(e["code"])] {
			items = append(items, fmt.Sprintf("%s with exit code %v", e["code"], e["exit"]))
		}
	}
	return items
}

var (
	metricSample = regexp.MustCompile(`(?m)^(\w+)(\{.*\})? `)
	metricLabel  = regexp.MustCompile(`[{,](\w+)="`)
)

// listMetrics lists the metrics that the node reports, and the names of their labels.
func listMetrics(n testNet) (items []string) {
	for _, sample := range metricSample.FindAllStringSubmatch(string(n.httpGet("n1", "/metrics")), -1) {
		items = append(items, sample[1])
		for _, label := range metricLabel.FindAllStringSubmatch(sample[2], -1) {
			items = append(items, sample[1]+"{"+label[1]+"}")
		}
	}
	return items
}

// apiSchema is the part of an OpenAPI schema that clients depend on.
type apiSchema struct {
	Ref                  string `json:"$ref"`
	Type                 any    // a name or a list of names
	Const                any
	Enum                 []any
	Properties           map[string]*apiSchema
	Items                *apiSchema
	AdditionalProperties json.RawMessage // a schema or a boolean
	OneOf, AnyOf, AllOf  []*apiSchema
}

// apiBody is a request body or a response.
type apiBody struct {
	Headers, Content map[string]struct{ Schema *apiSchema }
}

// listHTTPAPI lists the routes of the OpenAPI document with their parameters, statuses, headers and body fields. References are
// resolved, because the names of schemas are not part of the API.
func listHTTPAPI(n testNet) []string {
	var doc struct {
		Components struct{ Schemas map[string]*apiSchema }
		Paths      map[string]map[string]struct {
			Parameters []struct {
				In, Name string
				Schema   *apiSchema
			}
			RequestBody apiBody
			Responses   map[string]apiBody
		}
	}
	require.NoError(n.t, json.Unmarshal(n.httpGet("n1", "/openapi.json"), &doc))
	l := apiList{schemas: doc.Components.Schemas}
	for path, methods := range doc.Paths {
		for method, operation := range methods {
			route := strings.ToUpper(method) + " " + path
			l.items = append(l.items, route)
			for _, p := range operation.Parameters {
				l.addSchema(route+" "+p.In+" "+p.Name, p.Schema)
			}
			l.addBody(route+" request", operation.RequestBody)
			for status, response := range operation.Responses {
				l.addBody(route+" response "+status, response)
			}
		}
	}
	return l.items
}

type apiList struct {
	schemas map[string]*apiSchema
	items   []string
}

func (l *apiList) addBody(at string, b apiBody) {
	l.items = append(l.items, at)
	for name, header := range b.Headers {
		l.addSchema(at+" header "+name, header.Schema)
	}
	for mediaType, content := range b.Content {
		l.addSchema(at+" "+mediaType+" ", content.Schema)
	}
}

// addSchema lists s and everything in it. parents are the references that lead to s; they end the walk in a recursive type.
func (l *apiList) addSchema(at string, s *apiSchema, parents ...string) {
	l.items = append(l.items, at)
	if s == nil || slices.Contains(parents, s.Ref) {
		return
	}
	if s.Ref != "" {
		l.addSchema(at, l.schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")], append(parents, s.Ref)...)
		return
	}
	if names, ok := s.Type.([]any); ok { // listed singly, because the documents of 0.1 and 0.2 omit nulls that those releases send
		for _, name := range names {
			l.items = append(l.items, fmt.Sprintf("%s of type %v", at, name))
		}
	} else if s.Type != nil {
		l.items = append(l.items, fmt.Sprintf("%s of type %v", at, s.Type))
	}
	for _, value := range append(s.Enum, s.Const) {
		if value != nil {
			l.items = append(l.items, fmt.Sprintf("%s = %v", at, value))
		}
	}
	for name, property := range s.Properties {
		l.addSchema(at+"."+name, property, parents...)
	}
	if s.Items != nil {
		l.addSchema(at+"[]", s.Items, parents...)
	}
	if values := new(apiSchema); json.Unmarshal(s.AdditionalProperties, values) == nil {
		l.addSchema(at+".*", values, parents...)
	}
	for _, alternative := range slices.Concat(s.OneOf, s.AnyOf, s.AllOf) {
		l.addSchema(at, alternative, parents...)
	}
}

// httpGet returns the body of a successful GET from the named node's API.
func (n testNet) httpGet(name, path string) []byte {
	n.t.Helper()
	client := http.Client{Timeout: soon, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", n.l.Socket(name))
		},
	}}
	response, err := client.Get("http://localhost" + path)
	require.NoError(n.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(n.t, err)
	require.Equal(n.t, http.StatusOK, response.StatusCode, "%s", body)
	return body
}

// listJSONOutput runs commands with --json and lists the fields of what they print.
func listJSONOutput(n testNet) (items []string) {
	n.cli("n1", "state", "set", "app/color", "red")
	require.NoError(n.t, writeFile(n.l.Home("n1")+"/proof.json", []byte(n.cli("n1", "state", "get", "app/color", "--proof"))))
	n.cli("n1", "state", "export", "-o", "export.ndjson")
	for _, command := range []string{
		"version", "id", "id --addrs", "config show", "errors", "status", "members", "members n1", "peers", "access ls",
		"state set app/color teal", "state get app/color", "state get app/color --proof", "state ls", "state info", "state digest",
		"state history app/color", "state revert app/color 1", "state del app/color", "state export",
		"state verify proof.json", "state verify export.ndjson", "state import export.ndjson --dry-run",
		strings.Join(genesisJob, " "), "work ls",
	} {
		name, _, _ := strings.Cut(command, " --payload")
		for _, object := range jsonObjects(n.t, n.cli("n1", append(strings.Fields(command), "--json")...)) {
			if object["type"] != "progress" { // a job can finish before its first progress report
				items = append(items, jsonFields(name+": ", object)...)
			}
		}
	}
	return items
}

// jsonFields lists the paths of all fields in v, and the values of those that identify a format.
func jsonFields(at string, v any) (items []string) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			items = append(items, jsonFields(at+"[]", element)...)
		}
	case map[string]any:
		for name, value := range v {
			items = append(items, at+"."+name)
			switch name {
			case "schema", "type":
				items = append(items, fmt.Sprintf("%s.%s = %v", at, name, value))
			case "counters", "problems", "workers": // their content depends on timing; the OpenAPI document describes it
			default:
				items = append(items, jsonFields(at+"."+name, value)...)
			}
		}
	}
	return items
}

// jsonObjects parses a stream of at least one JSON object.
func jsonObjects(t testing.TB, text string) (all []map[string]any) {
	t.Helper()
	for decoder := json.NewDecoder(strings.NewReader(text)); decoder.More(); {
		var object map[string]any
		require.NoError(t, decoder.Decode(&object), text)
		all = append(all, object)
	}
	require.NotEmpty(t, all)
	return all
}
