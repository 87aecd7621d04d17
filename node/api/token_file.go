package api

// This file reads Config.TokenFile, the list of tokens that an operator maintains.

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/node/input"
)

// maxTokenFile limits a token file, in bytes. A guess: enough for 200,000 tokens.
const maxTokenFile = 16 << 20

// readTokens reads a token file: NAME:SCOPE:SHA256 on each line, with the hash in hex. It skips blank lines and those that begin with #.
func readTokens(path string) ([]token, error) {
	if path == "" {
		return nil, nil
	}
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
	return all, nil
}

func parseToken(line string) (t token, err error) {
	parts := strings.Split(line, ":")
	if len(parts) != 3 || parts[0] == "" {
		return t, fmt.Errorf("expected NAME:SCOPE:SHA256")
	}
	t = token{name: strings.TrimSpace(parts[0]), scope: scopeNamed(input.Word(parts[1]))}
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
