package dashboard

// This file decides who may use the dashboard.

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"
)

// CodeLifetime is how long the code in a URL is valid.
const CodeLifetime = time.Minute

// secret is the hash of a code or a token. Looking up hashes keeps the time of a lookup from revealing the value.
type secret [sha256.Size]byte

func secretOf(text string) secret { return sha256.Sum256([]byte(text)) }

// access holds the unused codes, and the tokens for which codes were exchanged. The zero value admits nobody.
//
// A token is no cookie, because a browser sends cookies to every port of a host. The page keeps it in the storage of its
// origin, and sends it in the query, since a WebSocket cannot set headers.
type access struct {
	mu     sync.Mutex
	codes  map[secret]time.Time // when each expires
	tokens map[secret]bool
}

func (a *access) newCode(now time.Time) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.codes == nil {
		a.codes, a.tokens = map[secret]time.Time{}, map[secret]bool{}
	}
	maps.DeleteFunc(a.codes, func(_ secret, expires time.Time) bool { return now.After(expires) })
	code := rand.Text()
	a.codes[secretOf(code)] = now.Add(CodeLifetime)
	return code
}

// redeem uses up a code and returns a new token.
func (a *access) redeem(code string, now time.Time) (token string, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	expires, ok := a.codes[secretOf(code)]
	if !ok || now.After(expires) {
		return "", false
	}
	delete(a.codes, secretOf(code))
	token = rand.Text()
	a.tokens[secretOf(token)] = true
	return token, true
}

func (a *access) admits(r *http.Request) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.tokens[secretOf(r.URL.Query().Get("token"))]
}

const newLinkHint = "Press Enter in the terminal that runs 'p2pnode ui' to get a new URL."

// login exchanges a code for a token. A browser that is signed in needs none.
func (a *access) login(w http.ResponseWriter, r *http.Request) {
	var body struct{ Code string }
	if !readJSON(w, r, &body) {
		return
	}
	token, ok := a.redeem(body.Code, time.Now())
	if !ok && !a.admits(r) {
		writeJSON(w, http.StatusUnauthorized, failure{"This URL has expired or was already used.", newLinkHint})
		return
	}
	writeJSON(w, http.StatusOK, map[string]string{"token": token})
}

// require passes on only the requests that have a valid token.
func (a *access) require(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !a.admits(r) {
			writeJSON(w, http.StatusUnauthorized, failure{"This browser is not signed in.", newLinkHint})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// guard sets the security headers. It refuses unknown host names, which DNS rebinding would produce, requests by pages of other
// origins, and conditions that no route checks.
func guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")

		host := (&url.URL{Host: r.Host}).Hostname()
		origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
		link := r.Method == http.MethodGet && r.URL.Path == "/ui/" // any page may link to the dashboard
		switch {
		case host != "127.0.0.1" && host != "localhost" && host != "::1":
			writeJSON(w, http.StatusMisdirectedRequest, failure{"The Host header is not a name of this dashboard.", "Use 127.0.0.1 or localhost."})
		case origin != "" && origin != "http://"+r.Host, !link && site != "" && site != "same-origin" && site != "none":
			writeJSON(w, http.StatusForbidden, failure{Detail: "Cross-origin requests are not allowed."})
		case isConditionalChange(r):
			writeJSON(w, http.StatusBadRequest, failure{"If-Match and If-None-Match are not supported.", "Use the node's HTTP API."})
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// isConditionalChange reports whether r asks for a change under a condition. Ignoring the condition would turn it into a true one.
func isConditionalChange(r *http.Request) bool {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return false
	}
	return r.Header["If-Match"] != nil || r.Header["If-None-Match"] != nil
}
