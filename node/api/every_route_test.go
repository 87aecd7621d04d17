package api_test

// This file calls every route of the OpenAPI document on each kind of real node, with values that it derives from the schemas.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/testkit/sockettest"
)

type exampleSchema struct {
	Ref        string `json:"$ref"`
	Type       any
	Format     string
	Pattern    string
	Enum       []any
	Default    any
	Minimum    float64
	Items      *exampleSchema
	Properties map[string]exampleSchema
	Required   []string
}

type exampleOperation struct {
	OperationID string
	Parameters  []struct {
		Name, In string
		Required bool
		Schema   exampleSchema
	}
	RequestBody struct {
		Content map[string]struct{ Schema exampleSchema }
	}
}

type exampleDocument struct {
	Paths      map[string]map[string]exampleOperation
	Components struct{ Schemas map[string]exampleSchema }

	peer string // of a member
}

func (d *exampleDocument) resolve(s exampleSchema) exampleSchema {
	if name, isRef := strings.CutPrefix(s.Ref, "#/components/schemas/"); isRef {
		return d.Components.Schemas[name]
	}
	return s
}

// values returns plausible values of the named parameter or field.
func (d *exampleDocument) values(name string, s exampleSchema) []any {
	s = d.resolve(s)
	is := func(kind string) bool { return strings.Contains(fmt.Sprint(s.Type), kind) }
	switch {
	case len(s.Enum) > 0:
		return s.Enum
	case is("boolean"):
		return []any{true}
	case s.Default != nil:
		return []any{s.Default}
	case is("integer"), is("number"):
		return []any{max(s.Minimum, 2)}
	case is("array"):
		return []any{d.values(name, *s.Items)[:1]}
	case is("object"):
		object := map[string]any{}
		for field, of := range s.Properties {
			object[field] = d.values(field, of)[0]
		}
		return []any{object}
	case s.Format == "date-time":
		return []any{time.Now().Add(time.Hour).UTC().Format(time.RFC3339)}
	case strings.Contains(s.Pattern, "[0-9]"), name == "wait":
		return []any{"1"}
	case slices.Contains([]string{"peer", "member", "owner", "id", "from", "to"}, name):
		return []any{d.peer, "main"}
	case name == "ttl", name == "timeout":
		return []any{"2s"}
	case name == "addr", name == "addrs":
		return []any{"/ip4/127.0.0.1/tcp/1/p2p/" + d.peer}
	}
	return []any{"main"}
}

// inputs returns the values of an operation's parameters and body fields: the required ones alone, with each further value, and
// with all optional ones.
func (d *exampleDocument) inputs(op exampleOperation) []map[string]any {
	choices, required := map[string][]any{}, map[string]any{}
	add := func(in, name string, s exampleSchema, isRequired bool) {
		key := in + " " + name
		if choices[key] = d.values(name, s); isRequired {
			required[key] = choices[key][0]
		}
	}
	for _, p := range op.Parameters {
		add(p.In, p.Name, p.Schema, p.Required)
	}
	body := d.resolve(op.RequestBody.Content["application/json"].Schema)
	for name, s := range body.Properties {
		add("body", name, s, slices.Contains(body.Required, name))
	}
	all, full := []map[string]any{required}, map[string]any{}
	for _, key := range slices.Sorted(maps.Keys(choices)) {
		full[key] = choices[key][0]
		for _, value := range choices[key] {
			if one := maps.Clone(required); fmt.Sprint(one[key]) != fmt.Sprint(value) {
				one[key] = value
				all = append(all, one)
			}
		}
	}
	return append(all, full)
}

func exampleRequest(ctx context.Context, method, path string, input map[string]any) *http.Request {
	query, header, body := url.Values{}, http.Header{"Content-Type": {"application/json"}}, map[string]any{}
	for key, value := range input {
		text := strings.Trim(fmt.Sprint(value), "[]")
		switch in, name, _ := strings.Cut(key, " "); in {
		case "path":
			path = strings.ReplaceAll(path, "{"+name+"}", text)
		case "query":
			query.Set(name, text)
		case "header":
			header.Set(name, text)
		default:
			body[name] = value
		}
	}
	encoded, _ := json.Marshal(body)
	r, _ := http.NewRequestWithContext(ctx, strings.ToUpper(method), "http://localhost"+path+"?"+query.Encode(), bytes.NewReader(encoded))
	r.Header = header
	return r
}

func TestNoRoutePanicsOnAnyKindOfNode(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, configure func(*node.NetworkConfig)) *node.Node {
		cfg := node.DefaultConfig(node.ProfileLocal)
		cfg.DataDir = t.TempDir()
		configure(&cfg.Network)
		n, err := node.Start(t.Context(), cfg, node.Options{})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, n.Close()) })
		return n
	}
	authority := start(t, func(c *node.NetworkConfig) { c.Private, c.Topics = true, []string{"main", "feed"} })
	published, err := authority.Publish(t.Context(), "feed")
	require.NoError(t, err)
	token, err := authority.CreateInvite(t.Context(), node.InviteOptions{})
	require.NoError(t, err)
	for kind, configure := range map[string]func(*node.NetworkConfig){
		"open":      func(*node.NetworkConfig) {},
		"authority": func(c *node.NetworkConfig) { c.Private = true },
		"member":    func(c *node.NetworkConfig) { c.Invite = token.Encode() },
		"reader":    func(c *node.NetworkConfig) { c.Link = published.Link },
	} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			callEveryRoute(t, start(t, configure), authority.Info().ID.String())
		})
	}
}

func callEveryRoute(t *testing.T, n *node.Node, peer string) {
	var log bytes.Buffer // the handler locks it
	socket := filepath.Join(sockettest.Dir(t), "api.sock")
	server, err := New(n, Config{Listen: "unix:" + socket, Stop: func() {}, Logger: unqueued(slog.NewTextHandler(&log, nil))})
	require.NoError(t, err)
	require.NoError(t, server.Listen())
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx) }()
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	defer client.CloseIdleConnections()

	d := exampleDocument{peer: peer}
	response, err := client.Get("http://localhost/openapi.json")
	require.NoError(t, err)
	require.NoError(t, errors.Join(json.NewDecoder(response.Body).Decode(&d), response.Body.Close()))
	accepted := map[string]bool{}
	for _, path := range slices.Sorted(maps.Keys(d.Paths)) {
		for method, op := range d.Paths[path] {
			for _, p := range op.Parameters {
				assert.False(t, p.Schema.Format == "int64" && slices.Contains([]string{"id", "session", "token"}, p.Name),
					"%s takes %s as a number, but returns it as a string", op.OperationID, p.Name)
			}
			for _, input := range d.inputs(op) {
				ctx, cancel := context.WithTimeout(ctx, 300*time.Millisecond) // some requests wait, or simulate
				if response, err := client.Do(exampleRequest(ctx, method, path, input)); err == nil {
					assert.NotEqual(t, http.StatusInternalServerError, response.StatusCode, "%s %v", op.OperationID, input)
					if contentType := response.Header.Get("Content-Type"); strings.HasPrefix(contentType, "text/") {
						assert.Contains(t, contentType, "charset=utf-8", op.OperationID)
					}
					accepted[op.OperationID] = accepted[op.OperationID] || response.StatusCode/100 == 2
					require.NoError(t, response.Body.Close())
				}
				cancel()
			}
		}
	}
	cancel()
	require.NoError(t, <-served)
	require.NotContains(t, log.String(), "panicked")
	maps.DeleteFunc(accepted, func(_ string, ok bool) bool { return !ok })
	require.Greater(t, len(accepted), 20, "the examples pass the validation")
}
