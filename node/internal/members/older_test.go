package members

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestOnlyEvidenceMakesAMemberTooOld(t *testing.T) {
	for name, c := range map[string]struct {
		agent    string
		protocol protocol.ID
		noTopics bool
		want     bool
	}{
		"release 0.6":                     {agent: "p2pnode/0.6.0", want: true},
		"release 0.2":                     {agent: "p2pnode/devel", noTopics: true, want: true},
		"a replica of 0.5":                {agent: "shop", protocol: "/p2pnode/main/push/2.0.0", want: true},
		"a replica of 0.6":                {protocol: "/p2pnode/main/push/3.0.0", want: true},
		"release 0.7":                     {agent: "p2pnode/0.7.0", protocol: "/p2pnode/main/push/4.0.0", want: true},
		"release 0.8 that only pulls":     {agent: "p2pnode/0.8.0", protocol: "/p2pnode/main/sync/1.0.0"},
		"release 0.8 before its identify": {agent: "p2pnode/0.8.0"},
		"release 0.10":                    {agent: "p2pnode/0.10.0"},
		"a development build":             {agent: "p2pnode/devel"},
		"a pseudo-version":                {agent: "p2pnode/0.0.0-20270101000000-10e4d7d5d73a"},
		"an application's own version":    {agent: "p2pnode/0.1.4", protocol: "/p2pnode/main/push/4.0.0"},
		"an application's own protocol":   {agent: "shop/0.2.0", protocol: "/ipfs/id/push/1.0.0"},
	} {
		t.Run(name, func(t *testing.T) {
			m := replica.Member{Agent: c.agent, Topics: []string{"main"}}
			if c.noTopics {
				m.Topics = nil
			}
			require.Equal(t, c.want, isOlder(m, []protocol.ID{c.protocol}))
		})
	}
}
