package api

// This file holds the routes that manage tokens, and their client methods.

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/danielgtaylor/huma/v2"

	"github.com/p2pnode/p2pnode/node"
)

const tokensPath = "/v1/tokens"

// TokenSpec names a token of the API and says what it allows.
type TokenSpec struct {
	Name   string `json:"name" pattern:"^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$" patternDescription:"1 to 64 letters, digits, '.', '_' and '-', starting with a letter or digit"`
	Scope  string `json:"scope" enum:"read,write,admin"`
	Prefix string `json:"prefix,omitempty" minLength:"1" maxLength:"256" doc:"allow only the keys that begin with this text, on every topic, and no other data; not with the scope admin"`

	Limits         *TokenLimits `json:"limits,omitempty" doc:"allow only these services and locks, and the keys under prefix; not with the scope admin"`
	ExpiresSeconds float64      `json:"expires_seconds,omitempty" minimum:"1" maximum:"315360000" doc:"how long the token is valid; default: until it is revoked"`
}

// Token describes a token that the node accepts.
type Token struct {
	Name    string `json:"name"`
	Scope   string `json:"scope" enum:"read,write,admin"`
	Prefix  string `json:"prefix" doc:"empty if the token is not limited to a key prefix"`
	Created Time   `json:"created" doc:"null for a token of api.token_file"`
	Secret  string `json:"token,omitempty" doc:"the bearer token; only in the response that creates it"`

	Limits  *TokenLimits `json:"limits,omitempty" doc:"absent if the token names no services or locks"`
	Expires Time         `json:"expires" doc:"null if it never does"`
	Expired bool         `json:"expired" doc:"by the node's clock"`
}

func tokenOf(t token) Token {
	return Token{
		Name: t.name, Scope: t.scope.String(), Prefix: t.prefix, Created: stamp(t.created),
		Limits: t.only, Expires: stamp(t.expires), Expired: t.expired(),
	}
}

func (s *Server) registerTokens(api huma.API) {
	route(api, operation(api, http.MethodGet, tokensPath, "token-list", "List the tokens of this node's API, sorted by name"),
		func(context.Context, *struct{}) (*output[Page[Token]], error) {
			return &output[Page[Token]]{Page[Token]{Items: list(s.tokens.all(), tokenOf)}}, nil
		})
	route(api, operation(api, http.MethodPost, tokensPath, "token-create", "Create a token for this node's API"), s.createToken)
	route(api, operation(api, http.MethodDelete, tokensPath+"/{name}", "token-revoke", "Revoke a token and end its streams"), s.revokeToken)
}

type createTokenInput struct{ Body TokenSpec }

func (s *Server) createToken(ctx context.Context, in *createTokenInput) (*output[Token], error) {
	t := token{name: in.Body.Name, scope: scopeNamed(in.Body.Scope), prefix: in.Body.Prefix, created: time.Now().UTC()}
	if seconds := in.Body.ExpiresSeconds; seconds > 0 {
		t.expires = t.created.Add(time.Duration(seconds * float64(time.Second)))
	}
	if t.only = in.Body.Limits; t.only != nil {
		if refusal := t.only.validate(); refusal != nil {
			return nil, refusal
		}
	}
	limited := t.prefix != "" || t.only != nil
	switch creator := rightsOf(ctx); {
	case t.outlives(creator):
		return nil, problem(node.CodeTokenScope,
			fmt.Sprintf("%s expires at %s, and cannot create a token that is valid for longer",
				creator.holder, creator.expires.Format(time.RFC3339)),
			"give a shorter time with --expires, or use the node's own socket")
	case limited && t.scope == scopeAdmin:
		return nil, problem(node.CodeValidation, "a token with the scope admin cannot be limited to a prefix, services or locks",
			"use the scope read or write")
	case strings.ContainsFunc(t.prefix, unicode.IsControl):
		return nil, invalid("body.prefix", t.prefix, "contains a control character")
	}
	secret, err := s.tokens.create(t)
	if err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("api token created", "name", t.name, "scope", t.scope.String())
	out := tokenOf(t)
	out.Secret = secret
	return &output[Token]{out}, nil
}

type revokeTokenInput struct {
	Name string `path:"name"`
}

func (s *Server) revokeToken(_ context.Context, in *revokeTokenInput) (*output[Token], error) {
	t, err := s.tokens.revoke(in.Name)
	if err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("api token revoked", "name", t.name)
	return &output[Token]{tokenOf(t)}, nil
}
