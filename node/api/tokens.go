package api

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// Over TCP, where anybody may connect, requests bring a token: Authorization: Bearer TOKEN. The node knows only their hashes.

// scope is what a token allows. Each allows what those before it do.
type scope int

const (
	scopeRead  scope = iota + 1 // look at everything
	scopeWrite                  // write keys and tags, give and cancel jobs, try the network
	scopeAdmin                  // stop or reload the node, change its peers, its topics and the access list, import state, pause its work
)

// scopes are their names in a token file, from the least on.
var scopes = [...]string{"read", "write", "admin"}

func (s scope) String() string { return scopes[s-1] }

// administers are the paths on which a change needs scopeAdmin.
var administers = []string{"/v1/stop", "/v1/access", removePath, "/v1/import", restorePath, "/v1/peers", reloadPath, logLevelsPath}

// needs is the scope that r needs.
func needs(r *http.Request) scope {
	switch path := r.URL.Path; {
	case r.Method == http.MethodGet, r.Method == http.MethodHead:
		return scopeRead
	case strings.HasPrefix(path, consensusPath+"/"), strings.HasPrefix(path, topicsPath+"/"):
		return scopeAdmin
	case strings.HasPrefix(path, lockPath) && r.Method == http.MethodPost: // break
		return scopeAdmin
	case slices.Contains(administers, path), isHold(path), r.Method == http.MethodDelete && strings.HasPrefix(path, "/v1/peers/"):
		return scopeAdmin
	}
	return scopeWrite
}

// token is one that the API accepts.
type token struct {
	name  string // for people
	scope scope
	hash  [sha256.Size]byte
}

// maxTokenFile limits a token file, in bytes. A guess: enough for 200,000 tokens.
const maxTokenFile = 16 << 20

// readTokens reads a token file: NAME:SCOPE:SHA256 on each line, with the hash in hex. It skips blank lines and those that begin with #.
func readTokens(path string) ([]token, error) {
	text, err := input.ReadFile(path, maxTokenFile)
	if err != nil {
		return nil, err
	}
	var all []token
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		t, err := parseToken(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		}
		all = append(all, t)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s: the file contains no tokens", path)
	}
	return all, nil
}

func parseToken(line string) (t token, err error) {
	parts := strings.Split(line, ":")
	if len(parts) != 3 || parts[0] == "" {
		return t, fmt.Errorf("expected NAME:SCOPE:SHA256")
	}
	t = token{name: strings.TrimSpace(parts[0]), scope: scope(slices.Index(scopes[:], input.Word(parts[1])) + 1)}
	if t.scope == 0 {
		return t, fmt.Errorf("scope %q is not one of %s", clip(parts[1]), strings.Join(scopes[:], ", "))
	}
	hash, err := hex.DecodeString(strings.TrimSpace(strings.TrimSuffix(parts[2], " -"))) // sha256sum prints "-" for standard input
	if err != nil || len(hash) != len(t.hash) {
		return t, fmt.Errorf("token %s: the SHA-256 hash must be 64 hex digits", clip(t.name))
	}
	copy(t.hash[:], hash)
	return t, nil
}

// authorize gives the reason why r's token does not allow it.
func (s *Server) authorize(r *http.Request) *Error {
	text, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	hash := sha256.Sum256([]byte(text))
	for i := range s.tokens {
		t := &s.tokens[i]
		if !bearer || subtle.ConstantTimeCompare(hash[:], t.hash[:]) == 0 {
			continue
		}
		if need := needs(r); t.scope < need {
			return problem(node.CodeTokenScope, fmt.Sprintf("token %s has scope %s, but this request needs %s", clip(t.name), t.scope, need), "use another token")
		}
		return nil
	}
	hint := "set P2PNODE_TOKEN_FILE to a file that contains a token"
	if _, err := parseToken(text); err == nil {
		hint = "the request carries a line of api.token_file: send the token itself, not its hash"
	}
	return problem(node.CodeNoToken, "the request has no valid token", hint)
}
