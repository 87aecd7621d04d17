package node

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/program"
)

func TestItemMustBeAWholeArgumentAndNoScript(t *testing.T) {
	for command, valid := range map[string]bool{
		"cp -- {} {}":                      true,
		"wc -c":                            true,
		"sh -c script sh {}":               true,
		"bash -o pipefail -c script sh":    true,
		"cp -- {} {}.bak":                  false,
		"cp -- {}.bak":                     false,
		"{} -x":                            false,
		"sh -c echo{} sh {}":               false,
		"sh -c":                            false,
		"sh -c -- {}":                      false,
		"env bash -c -o pipefail +x {}":    false,
		"bash -ceo pipefail {}":            false,
		"sh -c script sh {} env sh -ec {}": false,
	} {
		args := strings.Fields(command)
		require.Equal(t, valid, !hasMarkWithin(args) && !itemIsScript(args), command)
	}
}

func TestProgramNeverGetsALineNumberAsItsRange(t *testing.T) {
	const request = `{"job":"j","program":"p","start":"2","end":"3","payload":"","item":"10:20"}`
	spec := program.Spec{Input: []byte(request)}
	require.ErrorIs(t, passItem(&spec, ""), errRangeAsItem)

	spec = program.Spec{Input: []byte(request)}
	require.NoError(t, passItem(&spec, inputJSON))
	require.JSONEq(t, `{"job":"j","program":"p","payload":"","item":"10:20"}`, string(spec.Input))
	require.Contains(t, spec.Env, "P2PNODE_LINE=3")
}
