package node

import (
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/broadcast/live"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/internal/topics"
)

// A misspelt tag would silently drop a default or a check.
func TestSettingsHaveOnlyKnownTags(t *testing.T) {
	t.Parallel()
	const known = `^toml:"\w+"( (range:"\S+ to \S+"|unit:"(MiB|B/s|peer)"|zero:"default"|reload:"true"|(default|local|wan|choices|flag|help):"[^"]+"))*$`
	for _, s := range settingsOf("", reflect.ValueOf(Config{})) {
		require.Regexp(t, known, string(s.tag), s.key)
	}
}

// A tag cannot name a constant.
func TestDeclaredRangesMatchTheLimitsOfOtherPackages(t *testing.T) {
	t.Parallel()
	ranges := map[string]string{}
	for _, s := range settingsOf("", reflect.ValueOf(Config{})) {
		ranges[s.key] = s.tag.Get("range")
	}
	for key, limits := range map[string][2]any{
		"network.topics":             {1, topics.Max},
		"network.authorities":        {0, maxAuthorities},
		"membership.beat_interval":   {wire.MinBeatInterval, wire.MaxBeatInterval},
		"broadcast.retention":        {live.MinRetention, live.MaxRetention},
		"consensus.voters":           {0, consensus.MaxVoters},
		"consensus.election_timeout": {consensus.MinElectionTimeout, consensus.MaxElectionTimeout},
	} {
		for i, bound := range strings.Split(ranges[key], " to ") {
			require.Equal(t, limits[i], parseTag(reflect.TypeOf(limits[i]), bound).Interface(), key)
		}
	}
}
