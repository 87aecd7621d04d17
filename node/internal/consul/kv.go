// This file answers GET /v1/kv.

package consul

import (
	"net/http"
	"strings"
)

const kvPath = "/v1/kv/"

var kvParams = []string{"recurse", "keys", "separator", "raw"}

func (h *Handler) getKeys(w http.ResponseWriter, r *http.Request) error {
	q, err := h.parseQuery(r, kvParams)
	if err != nil {
		return err
	}
	wanted := keyRange{strings.TrimPrefix(r.URL.Path, kvPath), q.own.Has("recurse") || q.own.Has("keys")}
	if wanted == (keyRange{}) {
		return refuse(http.StatusBadRequest, "the key is missing; add the parameter recurse or keys to list all")
	}
	if err := h.permit(r, Need{Of: Keys, Name: wanted.key}); err != nil {
		return err
	}
	if !h.keys.covers(wanted) { // not 404, with which a template would silently use its default
		return refuse(http.StatusForbidden, "Permission denied: %.300q is not visible; add its prefix to the setting consul.kv", wanted.key)
	}
	waiting, cancel := q.withWait(r.Context())
	defer cancel()
	separator := ""
	if q.own.Has("keys") {
		separator = q.own.Get("separator")
	}
	found, index, err := h.keys.await(r.Context(), wanted, separator, q.index, waiting.Done())
	if err != nil {
		return unavailable(err)
	}
	setIndex(w, index, h.keys.staleSince())
	switch {
	case q.own.Has("keys") && (len(found) > 0 || wanted.key == ""):
		names := make([]string, len(found))
		for i, e := range found {
			names[i] = e.Key
		}
		q.send(w, names)
	case len(found) == 0:
		w.WriteHeader(http.StatusNotFound)
	case q.own.Has("raw") && !wanted.prefix:
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("Content-Security-Policy", "sandbox")
		_, _ = w.Write(found[0].Value) // fails only if the client is gone
	default:
		q.send(w, found)
	}
	return nil
}
