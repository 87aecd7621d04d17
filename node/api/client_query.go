package api

import (
	"context"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
)

// Query asks members and yields one QueryAnswer for each, in the order of arrival. The payload can be up to 16 KiB. An error ends the
// sequence, and so does the end of ctx, with its error. Every iteration sends the query again.
func (c *Client) Query(ctx context.Context, name string, payload []byte, o QueryOptions) iter.Seq2[QueryAnswer, error] {
	values := params("timeout", durationParam(o.Timeout))
	values["peer"] = o.Peers
	for _, name := range o.HasTags {
		values.Add("tag", name)
	}
	for _, tag := range slices.Sorted(maps.Keys(o.Tags)) {
		values.Add("tag", tag+"="+o.Tags[tag])
	}
	return func(yield func(QueryAnswer, error) bool) {
		if err := checkQuery(name, payload); err != nil {
			yield(QueryAnswer{}, err)
			return
		}
		for e, err := range c.streamWithBody(ctx, http.MethodPost, "/v1/queries/"+url.PathEscape(name), values, payload) {
			var a QueryAnswer
			switch {
			case err != nil:
			case e.Name == eventQueryDone:
				return
			case e.Name == eventAnswer:
				a, err = decodeEvent[QueryAnswer](e)
			default:
				continue
			}
			if !yield(a, err) || err != nil {
				return
			}
		}
		yield(QueryAnswer{}, ctx.Err()) // a stream ends without an error only if ctx has ended
	}
}
