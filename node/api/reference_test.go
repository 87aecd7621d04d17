package api_test

// This file generates docs/reference/http.md from the OpenAPI document and the permissions, and checks that it is current.

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

const regenerate = "go test ./node/api -run TestReferencePages -update"

var update = flag.Bool("update", false, "rewrite docs/reference/http.md")

const httpIntro = "# HTTP routes\n\n" +
	"This page lists every route, with the [token scope](../tokens.md) that it needs and its inputs. A node serves the same, with the\n" +
	"responses, as OpenAPI 3.1 at `/openapi.json`. [The HTTP API](../api.md) explains the conventions and has examples.\n"

// referenceOperation and the types below are the parts of the OpenAPI document that the page shows.
type referenceOperation struct {
	Summary, Description string
	Parameters           []referenceParameter
	RequestBody          struct {
		Content map[string]struct{ Schema referenceSchema }
	}
}

type referenceParameter struct{ Name, In, Description string }

type referenceSchema struct {
	Ref         string `json:"$ref"`
	Description string
	Properties  map[string]referenceSchema
}

func TestReferencePages(t *testing.T) {
	t.Parallel()
	s, secret := serverWithPrefixToken(t)
	var doc struct {
		Paths      map[string]map[string]referenceOperation
		Components struct{ Schemas map[string]referenceSchema }
	}
	served := callWithToken(t.Context(), handlerOf(s), secret, "GET /openapi.json", "")
	require.NoError(t, json.Unmarshal([]byte(served.body), &doc))

	var page strings.Builder
	page.WriteString("<!-- Generated from the code. Do not edit; run: " + regenerate + " -->\n\n" + httpIntro)
	for _, route := range slices.Sorted(maps.Keys(doc.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(doc.Paths[route])) {
			op := doc.Paths[route][method]
			body := doc.Components.Schemas[path.Base(op.RequestBody.Content["application/json"].Schema.Ref)]
			writeOperation(&page, strings.ToUpper(method)+" "+route, op, body)
		}
	}

	const file = "../../docs/reference/http.md"
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(page.String()), 0o644))
	}
	have, err := os.ReadFile(file)
	require.NoError(t, err, "run: %s", regenerate)
	require.True(t, string(have) == page.String(), "docs/reference/http.md is stale; run: %s", regenerate)
}

func writeOperation(page *strings.Builder, route string, op referenceOperation, body referenceSchema) {
	need := whitebox.Scopes()[strings.ReplaceAll(route, "{key}", "{key...}")]
	fmt.Fprintf(page, "\n## %s\n\n%s Scope: `%s`.\n", route, strings.TrimSpace(op.Summary+". "+op.Description), need)
	op.Parameters = slices.DeleteFunc(op.Parameters, func(p referenceParameter) bool {
		return p.In == "path" && p.Description == "" // the heading shows it
	})
	if len(op.Parameters)+len(body.Properties) == 0 {
		return
	}
	page.WriteString("\n| Input | In | Meaning |\n|---|---|---|\n")
	row := func(name, in, meaning string) {
		fmt.Fprintf(page, "| `%s` | %s | %s |\n", name, in, strings.ReplaceAll(meaning, "|", `\|`))
	}
	for _, p := range op.Parameters {
		row(p.Name, p.In, p.Description)
	}
	for _, name := range slices.Sorted(maps.Keys(body.Properties)) {
		row(name, "JSON body", body.Properties[name].Description)
	}
}
