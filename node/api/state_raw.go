package api

// This file holds the response that is a key's value itself, without JSON.

import (
	"mime"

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
	out := &valueOutput{ETag: etag(Uint64(v.Clock))}
	if !in.Raw {
		out.Body = valueOf(v)
		return out
	}
	out.Body, out.Policy, out.ContentType = v.Value, rawPolicy, contentType("", v.Value)
	if mediaType, params, err := mime.ParseMediaType(v.ContentType); err == nil {
		out.ContentType = mime.FormatMediaType(mediaType, params)
	}
	return out
}
