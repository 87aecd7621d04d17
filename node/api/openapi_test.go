package api_test

import (
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"net/http"
	"path"
	"reflect"
	"slices"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// wrongShape reports whether e is about a type or a missing field, as opposed to a range or an enumeration that random values violate.
func wrongShape(e *jsonschema.ValidationError) bool {
	switch e.ErrorKind.(type) {
	case *kind.Type, *kind.Required, *kind.AdditionalProperties:
		return true
	case *kind.AnyOf:
		return wrongShape(e.Causes[0]) // the other alternative is null
	}
	return slices.ContainsFunc(e.Causes, wrongShape)
}

func TestOpenAPIMatchesTheEncodingOfEveryResponseType(t *testing.T) {
	t.Parallel()
	c := apiContract()
	schemas := whitebox.ResponseSchemas(c.root)
	require.Contains(t, schemas, "#/components/schemas/Written")
	for ref, schema := range schemas {
		typ, r := c.types.TypeFromRef(ref), rand.New(rand.NewPCG(1, 2))
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		for depth := range 4 { // at depth 0, every pointer, slice and map is nil
			value := reflect.New(typ)
			fill(r, value.Elem(), depth)
			text, err := json.Marshal(value.Interface())
			require.NoError(t, err)
			fields := object(t, string(text))
			assert.Subset(t, slices.Collect(maps.Keys(objectAt(schema, "properties"))), slices.Collect(maps.Keys(fields)), "fields of %s", ref)

			fields["added_by_a_later_release"] = true
			text, err = json.Marshal(fields)
			require.NoError(t, err)
			err = c.validate(text, "components", "schemas", path.Base(ref))
			if e, ok := errors.AsType[*jsonschema.ValidationError](err); !ok || wrongShape(e) {
				assert.NoError(t, err, ref)
			}
		}
	}
}

func TestOpenAPIAndServerRejectUnknownRequestFields(t *testing.T) {
	t.Parallel()
	const body = `{"do":"grant","peer":"n2","typo":true}`
	require.ErrorContains(t, apiContract().validate([]byte(body), "paths", "/v1/access", "post", "requestBody", "content", "application/json", "schema"), "typo")
	s := serve(t, idleNode)
	s.raw("GET", "/openapi.json", "")
	require.Equal(t, "body.typo", s.raw("POST", "/v1/access", body, "Content-Type", "application/json").problem(t).Errors[0].Location)
}

func TestOpenAPIDeclaresTheBearerToken(t *testing.T) {
	t.Parallel()
	root := apiContract().root
	require.Equal(t, "bearer", objectAt(root, "components", "securitySchemes", "token")["scheme"])
	require.Equal(t, []any{jsonObject{"token": []any{}}, jsonObject{}}, root["security"])
}

func TestOpenAPICheckRejectsUndocumentedResponses(t *testing.T) {
	t.Parallel()
	c := apiContract()
	require.ErrorContains(t, c.check("GET /livez", http.StatusCreated, "application/json", nil), "status 201")
	require.ErrorContains(t, c.check("GET /livez", http.StatusOK, "text/html", nil), "text/html")
	require.ErrorContains(t, c.check("GET /livez", http.StatusOK, "application/json", []byte(`{"status":null,"checks":[]}`)), "got null")
	require.ErrorContains(t, c.check("GET /v1/watch/state", http.StatusOK, eventStream, []byte("event: unknown\ndata: {}\n\n")), "oneOf")
}
