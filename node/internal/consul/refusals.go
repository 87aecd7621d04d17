// This file turns errors into responses. Some clients take any status other than 400, 401, 403 and 5xx for an answer.

package consul

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// Error sends an error as plain text, which Consul's clients quote in their logs.
func Error(w http.ResponseWriter, status int, text string) { http.Error(w, "p2pnode: "+text, status) }

// refusal is an error with its status.
type refusal struct {
	status int
	text   string
}

func (e *refusal) Error() string { return e.text }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

func unavailable(cause error) error { return &refusal{http.StatusServiceUnavailable, cause.Error()} }

// fallible is a handler that returns its error instead of sending it.
type fallible func(http.ResponseWriter, *http.Request) error

func (f fallible) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	err := f(w, r)
	if err == nil {
		return
	}
	status := http.StatusInternalServerError
	if e, ok := errors.AsType[*refusal](err); ok {
		status = e.status
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	Error(w, status, err.Error())
}

func unsupported(_ http.ResponseWriter, r *http.Request) error {
	const locks, writes = "take locks with 'p2pnode lock run'", "write keys with 'p2pnode state apply' or 'p2pnode state set'"
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/v1/session/"):
		return refuse(http.StatusNotImplemented, "sessions are not supported, because gossip cannot keep their promises; %s", locks)
	case strings.HasPrefix(path, kvPath), path == "/v1/txn":
		return refuse(http.StatusNotImplemented,
			"KV writes, cas and transactions are not supported, because gossip cannot keep their promises; %s, and %s", writes, locks)
	}
	var supported strings.Builder
	supported.WriteString("GET " + kvPath + "{key}")
	for _, route := range routes {
		supported.WriteString(" " + route.path)
	}
	supported.WriteString(", and PUT")
	for _, route := range writeRoutes {
		supported.WriteString(" " + route.path)
	}
	return refuse(http.StatusNotImplemented, "%.20s %.100q is not supported; the supported routes are %s", r.Method, r.URL.Path, supported.String())
}
