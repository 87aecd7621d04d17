package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func TestHintsThatAreCommandsSelectTheSameNode(t *testing.T) {
	a := &app{node: "lab/n2", topic: "logs"}
	assert.Equal(t, "p2pnode members --node lab/n2", a.forSameNode("p2pnode members"))
	assert.Equal(t, "see 'p2pnode health --node lab/n2'", a.forSameNode("see 'p2pnode health'"))
	assert.Equal(t, "p2pnode members", new(app).forSameNode("p2pnode members"))
	for _, hint := range []string{
		"",
		"p2pnode members --node lab/n2",
		"p2pnode errors no-access-list",
		"see 'p2pnode state set --help'",
		"ask an authority to run p2pnode access grant 12D3KooW",
		"p2pnode state ls --at-risk lists them; set them again",
	} {
		assert.Equal(t, hint, a.forSameNode(hint))
	}
}

func TestTestnetCommandLineNamesTheTestnet(t *testing.T) {
	assert.Equal(t, "p2pnode testnet restart n2 --name lab", (&app{node: "lab/n2"}).testnetCommandLine("restart"))
	assert.Equal(t, "p2pnode testnet resume n2", (&app{node: "default/n2"}).testnetCommandLine("resume"))
}

func TestMissingRouteErrorSuggestsAnOlderNode(t *testing.T) {
	released := &api.Error{Status: 404, Code: node.CodeNotFound, Detail: "the API has no path /v1/locks", Hint: "see /openapi.json"}
	e := answerError(released)
	assert.Contains(t, e.Hint, "older version")
	assert.Equal(t, node.CodeNotFound, e.Code)

	noKey := &api.Error{Status: 404, Code: node.CodeNotFound, Detail: `no key "a"`, Hint: "p2pnode state ls"}
	assert.Equal(t, noKey.Hint, answerError(noKey).Hint)
}
