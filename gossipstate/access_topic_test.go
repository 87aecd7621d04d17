package gossipstate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAWriterNeedsBothTheRuleOfTheTopicAndThatOfThePrefix(t *testing.T) {
	both, ofTopic, ofPrefix := ID{2}, ID{3}, ID{4}
	a, rule := listWith(both, ofTopic, ofPrefix), TopicRule("prices")
	for prefix, writers := range map[string][]ID{rule: {both, ofTopic}, "menu/": {both, ofPrefix}} {
		for _, writer := range writers {
			a = a.With(a.AllowWrite(writer, prefix))
		}
	}
	for _, c := range []struct {
		topic, key string
		owner      ID
		forbidding []string
	}{
		{"prices", "menu/tea", both, nil},
		{"prices", "menu/tea", ofTopic, []string{"menu/"}},
		{"prices", "menu/tea", ofPrefix, []string{rule}},
		{"prices", "menu/tea", ID{1}, []string{rule, "menu/"}},
		{"prices", "tea", ofTopic, nil},
		{"prices", "~/tea", ofPrefix, []string{rule}},
		{"prices", "work/x", ofPrefix, nil},
		{"main", "menu/tea", ofPrefix, nil},
		{"main", "~/tea", ofPrefix, nil},
	} {
		w := a.On(c.topic).Writers()
		require.Equal(t, c.forbidding, w.Forbidding(c.owner, c.key), c)
		if _, writers, ruled := w.Rule(c.key); Shared(c.topic, c.key) {
			require.Equal(t, c.forbidding == nil, w.Allow(c.owner, c.key), c)
			require.Equal(t, c.forbidding == nil, !ruled || listed(writers, c.owner), c)
		}
	}
}

func TestTheRuleOfATopicHonorsEarlierWritesOnlyIfItKeepsValues(t *testing.T) {
	writer, other := ID{2}, ID{3}
	a := listWith(writer, other)
	a = a.With(a.AllowWrite(writer, TopicRule("prices")))
	for _, keep := range []bool{true, false} {
		a = a.With(a.KeepValues(TopicRule("prices"), keep))
		require.Equal(t, keep, a.On("prices").Honors(other, "tea"))
		require.True(t, a.On("prices").Honors(writer, "tea"))
		require.True(t, a.On("main").Honors(other, "tea"))
	}
}

func TestTheTopicMembersHasNoRule(t *testing.T) {
	a := listWith(ID{2})
	a = a.With(a.AllowWrite(ID{1}, TopicRule(Members)))
	require.False(t, a.On(Members).Writers().Excludes(ID{2}))
}
