package api

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
)

// Schema returns the OpenAPI schema of a Uint64. It implements huma.SchemaProvider.
func (Uint64) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{
		Type: huma.TypeString, Pattern: "^[0-9]{1,20}$", PatternDescription: "decimal digits",
		Description: "a 64-bit number in decimal",
	}
}

// Schema returns the OpenAPI schema of a Time. It implements huma.SchemaProvider.
func (Time) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Type: huma.TypeString, Format: "date-time", Nullable: true}
}

// operation returns a huma.Operation with the settings that all operations of the API share.
func operation(api huma.API, method, path, id, summary string) huma.Operation {
	errors := api.OpenAPI().Components.Schemas.Schema(reflect.TypeFor[Error](), true, "Error")
	return huma.Operation{
		Method: method, Path: path, OperationID: id, Summary: summary,
		Responses: map[string]*huma.Response{
			"default": {
				Description: "an error, as RFC 9457 problem details",
				Content:     map[string]*huma.MediaType{"application/problem+json": {Schema: errors}},
			},
		},
		// Set no read deadline for the body: it would stay on the connection and abort requests that wait.
		BodyReadTimeout: -1,
	}
}

// serveOpenAPI serves the OpenAPI description of the registered operations. It encodes the document once. huma's own
// handler would do so without synchronization.
func serveOpenAPI(mux *http.ServeMux, api huma.API) {
	describeServer(api)
	doc := api.OpenAPI()
	for path, item := range doc.Paths {
		if plain := strings.ReplaceAll(path, "...}", "}"); plain != path { // {name...} is net/http's wildcard for the rest of the path
			delete(doc.Paths, path)
			doc.Paths[plain] = item
		}
	}
	text := sync.OnceValues(func() ([]byte, error) { return marshalDocument(doc) })
	mux.HandleFunc("GET /openapi.json", func(w http.ResponseWriter, _ *http.Request) {
		text, err := text()
		if err != nil {
			http.Error(w, fmt.Sprintf("openapi document: %v", err), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/openapi+json")
		_, _ = w.Write(text) // an error only means that the client has disconnected
	})
}

// oneOf returns the schema of a response that has one of several types.
func oneOf(api huma.API, types ...any) *huma.Schema {
	all := &huma.Schema{}
	for _, v := range types {
		t := reflect.TypeOf(v)
		all.OneOf = append(all.OneOf, api.OpenAPI().Components.Schemas.Schema(t, true, t.Name()))
	}
	return all
}
