package api_test

// This file checks the responses in this package's tests against the OpenAPI document, with a validator that is independent of huma.

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"mime"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/danielgtaylor/huma/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/stretchr/testify/assert"

	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// These limits keep tests with many or large responses fast.
const (
	maxCheckedResponses = 25 // for each server and route
	maxCheckedBytes     = 64 << 10
)

type jsonObject = map[string]any

// objectAt returns the object that names lead to in the decoded JSON v, or nil.
func objectAt(v any, names ...string) jsonObject {
	o, _ := v.(jsonObject)
	if len(names) == 0 {
		return o
	}
	return objectAt(o[names[0]], names[1:]...)
}

// contract is the OpenAPI document as a client receives it.
type contract struct {
	root   jsonObject
	routes *http.ServeMux
	types  huma.Registry

	mu       sync.Mutex
	compiler *jsonschema.Compiler
}

var apiContract = sync.OnceValue(func() *contract {
	s, err := New(idleNode, Config{Listen: "unix:none", Stop: func() {}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err)
	}
	inside := whitebox.ServerOf(s)
	c := &contract{routes: inside.Routes, types: inside.Schemas(), compiler: jsonschema.NewCompiler()}

	response := httptest.NewRecorder()
	c.routes.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/openapi.json", nil))
	root, err := jsonschema.UnmarshalJSON(response.Body)
	if err == nil {
		err = c.compiler.AddResource("urn:openapi", root)
	}
	if err != nil {
		panic(err)
	}
	c.root = objectAt(root)
	c.compiler.AssertFormat()
	c.compiler.AssertContent()
	return c
})

// validate checks text against the schema that names lead to.
func (c *contract) validate(text []byte, names ...string) error {
	location := "urn:openapi#"
	for _, name := range names {
		location += "/" + url.PathEscape(strings.ReplaceAll(name, "/", "~1"))
	}
	c.mu.Lock()
	schema, err := c.compiler.Compile(location)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// check returns an error if the document does not allow the response for route, which is a pattern of http.ServeMux.
func (c *contract) check(route string, status int, contentType string, body []byte) error {
	method, path, _ := strings.Cut(strings.ReplaceAll(route, "...}", "}"), " ")
	at := []string{"paths", path, strings.ToLower(method), "responses", strconv.Itoa(status)}
	if status >= http.StatusBadRequest && objectAt(c.root, at...) == nil {
		at[len(at)-1] = "default"
	}
	response := objectAt(c.root, at...)
	mediaType, _, _ := mime.ParseMediaType(contentType)
	at = append(at, "content", mediaType, "schema")
	switch schema := objectAt(c.root, at...); {
	case response == nil:
		return fmt.Errorf("status %d is not documented", status)
	case response["content"] == nil && len(body) == 0:
		return nil
	case schema == nil:
		return fmt.Errorf("media type %q is not documented for status %d", mediaType, status)
	case schema["type"] == "string":
		return nil
	case mediaType == eventStream || mediaType == ndjson:
		return c.validate(eventsAsArray(mediaType, string(body)), at...)
	case len(body) == maxCheckedBytes:
		return nil
	}
	return c.validate(body, at...)
}

// eventsAsArray returns the complete events of a stream as a JSON array, which is how the document describes them.
func eventsAsArray(mediaType, stream string) []byte {
	var events, fields []string
	for line := range strings.Lines(stream) {
		line, complete := strings.CutSuffix(line, "\n")
		switch name, value, _ := strings.Cut(line, ": "); {
		case !complete:
		case mediaType == ndjson:
			events = append(events, line)
		case name == "data":
			events = append(events, "{"+strings.Join(append(fields, `"data":`+value), ",")+"}")
		case line == "":
			fields = nil
		default:
			quoted, _ := json.Marshal(value)
			fields = append(fields, fmt.Sprintf("%q:%s", name, quoted))
		}
	}
	return []byte("[" + strings.Join(events, ",") + "]")
}

// responseCopy keeps the status and the start of a response.
type responseCopy struct {
	http.ResponseWriter
	status int
	body   []byte
}

func (w *responseCopy) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *responseCopy) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *responseCopy) Write(p []byte) (int, error) {
	w.body = append(w.body, p[:min(len(p), maxCheckedBytes-len(w.body))]...)
	return w.ResponseWriter.Write(p)
}

// checkResponses makes the test fail if s sends a response that the document does not allow. Call it before s serves.
func checkResponses(t *testing.T, s *Server) {
	c, next := apiContract(), handlerOf(s)
	var mu sync.Mutex
	checks := map[string][]func(){}
	*whitebox.ServerOf(s).Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent := &responseCopy{ResponseWriter: w}
		next.ServeHTTP(sent, r)
		_, route := c.routes.Handler(r)
		raw := w.Header().Get("Content-Security-Policy") == rawPolicy // a user's value, of any type
		contentType := w.Header().Get("Content-Type")
		mu.Lock()
		defer mu.Unlock()
		if strings.HasPrefix(route, r.Method) && sent.status != 0 && !raw && len(checks[route]) < maxCheckedResponses {
			checks[route] = append(checks[route], func() {
				assert.NoError(t, c.check(route, sent.status, contentType, sent.body), "%s differs from the OpenAPI document", route)
			})
		}
	})
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, ofRoute := range checks {
			for _, check := range ofRoute {
				check()
			}
		}
	})
}
