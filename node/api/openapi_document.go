package api

// This file adds to the OpenAPI document what huma cannot derive from the registered operations.

import (
	"bytes"
	"encoding/json"
	"net/http"
	"path"
	"reflect"
	"strings"

	"github.com/danielgtaylor/huma/v2"
)

// describeServer declares the bearer token, the routes that are served without huma, and the NDJSON form of each event stream.
func describeServer(api huma.API) {
	doc := api.OpenAPI()
	doc.Components.SecuritySchemes = map[string]*huma.SecurityScheme{
		"token": {Type: "http", Scheme: "bearer", Description: "Required over TCP. The node's own Unix socket needs no token."},
	}
	doc.Security = []map[string][]string{{"token": {}}, {}} // the empty alternative is the socket

	get := func(route, id, summary, mediaType, schemaType string) {
		op := operation(api, http.MethodGet, route, id, summary)
		op.Responses["200"] = &huma.Response{Description: "OK", Content: map[string]*huma.MediaType{mediaType: {Schema: &huma.Schema{Type: schemaType}}}}
		doc.AddOperation(&op)
	}
	get("/metrics", "metrics", "Get the metrics in the Prometheus text format", "text/plain", huma.TypeString)
	get("/openapi.json", "openapi", "Get this document", "application/openapi+json", huma.TypeObject)

	for _, item := range doc.Paths {
		for _, op := range []*huma.Operation{item.Get, item.Post} {
			if op == nil || op.Responses["200"] == nil {
				continue
			}
			if content := op.Responses["200"].Content; content[eventStream] != nil {
				content[ndjson] = content[eventStream]
			}
		}
	}
}

type jsonObject = map[string]any

// marshalDocument returns the JSON of doc, with the schemas of responses corrected. It edits a copy, because huma validates
// requests against the schemas in doc.
func marshalDocument(doc *huma.OpenAPI) ([]byte, error) {
	text, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	var root jsonObject
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&root); err != nil {
		return nil, err
	}
	for ref, schema := range responseSchemas(root) {
		delete(schema, "additionalProperties") // a later release may add fields
		allowNulls(schema, doc.Components.Schemas.TypeFromRef(ref))
	}
	return json.Marshal(root)
}

// objectAt returns the object that names lead to in the decoded JSON v, or nil.
func objectAt(v any, names ...string) jsonObject {
	o, _ := v.(jsonObject)
	for _, name := range names {
		o, _ = o[name].(jsonObject)
	}
	return o
}

// responseSchemas returns the named schemas that the document's responses use, directly or indirectly, by their references.
func responseSchemas(root jsonObject) map[string]jsonObject {
	found := map[string]jsonObject{}
	var visit func(v any)
	visit = func(v any) {
		switch v := v.(type) {
		case []any:
			for _, element := range v {
				visit(element)
			}
		case jsonObject:
			if ref, ok := v["$ref"].(string); ok && found[ref] == nil {
				found[ref] = objectAt(root, "components", "schemas", path.Base(ref))
				visit(found[ref])
			}
			for _, member := range v {
				visit(member)
			}
		}
	}
	for _, item := range objectAt(root, "paths") {
		for _, op := range objectAt(item) {
			visit(objectAt(op, "responses"))
		}
	}
	return found
}

// allowNulls lets each field of the struct t be null if package json encodes its nil value that way. huma misses maps, byte slices,
// and pointers to structs and to types with their own schema.
func allowNulls(schema jsonObject, t reflect.Type) {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return
	}
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous && name == "" {
			allowNulls(schema, field.Type)
			continue
		}
		kind := field.Type.Kind()
		if strings.Contains(options, "omit") || kind != reflect.Pointer && kind != reflect.Map && kind != reflect.Slice {
			continue
		}
		property := objectAt(schema, "properties", name)
		if ref, ok := property["$ref"]; ok {
			delete(property, "$ref")
			property["anyOf"] = []any{jsonObject{"$ref": ref}, jsonObject{"type": "null"}}
		} else if single, ok := property["type"].(string); ok {
			property["type"] = []any{single, "null"}
		}
	}
}
