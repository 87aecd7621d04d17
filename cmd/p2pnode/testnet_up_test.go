package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTestnetSettingsBecomeAConfigFile(t *testing.T) {
	text, err := testnetConfig([]string{
		"state.max_memory=64", "state.max_memory=1GiB", "network.topics=main,logs", "gossip.anti_entropy=5s", "membership.phi_suspect=8.25",
		"node.tags=role=db",
	}, 0)
	require.NoError(t, err)
	require.Equal(t, `gossip.anti_entropy = "5s"
membership.phi_suspect = 8.25
network.topics = ["main", "logs"]
node.tags = {role = "db"}
state.max_memory = 1024
`, text)
	for assignment, want := range map[string]string{
		"state.max_memory":         "must be KEY=VALUE",
		"state.max_memry=1":        "state.max_memory",
		"state.max_memory=a":       `--set state.max_memory="a"`,
		"network.reader_rate=100k": `"100k": must be from 1 to 1024 MiB`,
		"state.max_memory=1":       " MiB",
		"max_memory=64":            `did you mean "state.max_memory"?`,
		"network.name=another":     "the testnet chooses this setting itself",
	} {
		_, err := testnetConfig([]string{assignment}, 0)
		require.ErrorContains(t, err, want, assignment)
	}
}
