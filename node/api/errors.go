package api

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// Error is an error response of the API, in the problem details format of RFC 9457.
type Error struct {
	Type      string   `json:"type"` // urn:p2pnode:error:CODE
	Title     string   `json:"title"`
	Status    int      `json:"status"`
	Detail    string   `json:"detail"`
	Lines     []string `json:"lines,omitempty"` // further details, such as one line for each address that was tried
	Hint      string   `json:"hint,omitempty"`
	Code      string   `json:"code"` // one of the codes that `p2pnode errors` lists
	Key       string   `json:"key,omitempty"`
	Version   *Uint64  `json:"version,omitempty"` // the key's version, for version-conflict and not-seen
	Instance  string   `json:"instance,omitempty"`
	RequestID string   `json:"request_id,omitempty"`
	Errors    []Fault  `json:"errors,omitempty"` // the first 20 invalid fields, for validation
}

// Fault describes one invalid field of a request.
type Fault struct {
	Location string `json:"location"` // such as body.range.start or query.limit
	Message  string `json:"message"`
	Value    string `json:"value,omitempty"` // what was sent, at most 64 bytes
}

// Error returns the detail, followed by any faults.
func (e *Error) Error() string {
	if len(e.Errors) == 0 {
		return e.Detail
	}
	var b strings.Builder
	b.WriteString(e.Detail)
	for i, f := range e.Errors {
		sep := "; "
		if i == 0 {
			sep = ": "
		}
		fmt.Fprintf(&b, "%s%s: %s", sep, f.Location, f.Message)
	}
	return b.String()
}

// GetStatus returns the HTTP status. It implements huma.StatusError.
func (e *Error) GetStatus() int { return e.Status }

// ContentType returns the media type of the response. It implements huma.ContentTypeFilter.
func (e *Error) ContentType(string) string { return "application/problem+json" }

// statusOf returns the HTTP status for an error code, or 500 if the code has none.
func statusOf(code string) int {
	if e, ok := node.Explain(code); ok && e.Status != 0 {
		return e.Status
	}
	return http.StatusInternalServerError
}

// problem returns an Error with the given code.
func problem(code, detail, hint string) *Error {
	return &Error{
		Type:   "urn:p2pnode:error:" + code,
		Title:  title(code),
		Status: statusOf(code),
		Detail: detail,
		Hint:   hint,
		Code:   code,
	}
}

// title converts an error code to words: "value-too-large" becomes "Value too large".
func title(code string) string {
	words := strings.ReplaceAll(code, "-", " ")
	return strings.ToUpper(words[:1]) + words[1:]
}

// Limits of an Error. All are guesses.
const (
	maxEcho    = 64      // bytes of what a client sent that are sent back to it
	maxFaults  = 20      // elements of Errors
	maxMessage = 4 << 10 // bytes of Detail and of Hint
	maxFault   = 256     // bytes of the location and of the message of a Fault
)

// clip truncates s to maxEcho bytes, at a rune boundary.
func clip(s string) string { return input.Clip(s, maxEcho) }
