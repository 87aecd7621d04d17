package api

// This file holds the response that is a key's value itself, without JSON.

import (
	"mime"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// rawPolicy is the Content-Security-Policy of a raw value. Any member chooses a value and its media type, so a browser must not run
// it as a page of the API's origin.
const rawPolicy = "sandbox; default-src 'none'"

// Resolve implements huma.Resolver. It accepts ?raw without a value, which huma treats as absent.
func (in *oneInput) Resolve(ctx huma.Context) []error {
	u := ctx.URL()
	query := u.Query()
	in.Raw = in.Raw || query.Has("raw") && query.Get("raw") == ""
	return nil
}

// respond returns v in the form that the request asks for.
func (in *oneInput) respond(v replica.Value) *valueOutput {
	out := &valueOutput{ETag: strconv.Quote(etagOf(&v))}
	if !in.Raw {
		out.Body = valueOf(v)
		return out
	}
	out.Body, out.Policy, out.ContentType = v.Value, rawPolicy, rawContentType(v)
	return out
}

// rawContentType returns the stored content type of v if it is valid. Text in UTF-8 names its charset, because some clients would
// assume Latin-1.
func rawContentType(v replica.Value) string {
	mediaType, params, err := mime.ParseMediaType(v.ContentType)
	if err != nil {
		mediaType, params = contentType("", v.Value), map[string]string{}
	}
	if strings.HasPrefix(mediaType, "text/") && params["charset"] == "" && utf8.Valid(v.Value) {
		params["charset"] = "utf-8"
	}
	return mime.FormatMediaType(mediaType, params)
}
