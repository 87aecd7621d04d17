package removal

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

func TestRemovalPlan(t *testing.T) {
	holding := func(counts ...keyCount) (all []*surveyAnswer) {
		for _, c := range counts {
			all = append(all, &surveyAnswer{Topics: map[string]keyCount{"main": c}})
		}
		return all
	}
	voting := func(others, up int) []*surveyAnswer {
		return append(holding(keyCount{}), &surveyAnswer{Votes: true, Group: &groupCount{Listed: true, Others: others, OthersUp: up}})
	}
	retire := Options{Mode: Retire}
	half, doubts := keyCount{Written: 10, Adopted: 6, Left: 4}, keyCount{Kept: 2, Unverified: 2, UnverifiedSince: 50}
	for name, c := range map[string]struct {
		Options
		answers          []*surveyAnswer
		refusal, warning string
		removed          int
	}{
		"no other holder":             {Options: retire, refusal: "topic main"},
		"no other holder, revoked":    {warning: "topic main"},
		"only an empty holder":        {Options: retire, answers: holding(keyCount{Empty: true}), refusal: "topic main"},
		"no current holder":           {Options: retire, answers: holding(keyCount{Stale: true}), warning: "is current"},
		"too little capacity":         {Options: retire, answers: holding(half), refusal: "capacity for 4", removed: 4},
		"forced":                      {Options: Options{Mode: Retire, Force: true}, answers: holding(half), warning: "capacity", removed: 4},
		"two holders share the keys":  {Options: retire, answers: holding(half, half)},
		"an earlier holder vouches":   {answers: holding(doubts, keyCount{Kept: 2, Adopted: 2, KnownSince: 40})},
		"a later holder cannot vouch": {answers: holding(doubts, keyCount{Kept: 2, Adopted: 2, KnownSince: 60}), removed: 2},
		"running job":                 {Options: retire, answers: holding(keyCount{Jobs: 1}), warning: "canceled"},
		"one of five voters":          {Options: retire, answers: voting(4, 4)},
		"one of three voters":         {Options: retire, answers: voting(2, 2), warning: "next failure"},
		"another voter is down":       {Options: retire, answers: voting(2, 1), refusal: "no majority"},
		"revoked voter":               {answers: voting(2, 1), warning: "lose their majority"},
	} {
		t.Run(name, func(t *testing.T) {
			p := plan{Options: c.Options, others: c.answers, member: replica.Member{Name: "n", Status: "dead", Topics: []string{"main"}}}
			p.predict()
			require.Equal(t, c.refusal != "", p.refusal() != nil)
			require.Contains(t, fmt.Sprint(p.refusal()), c.refusal)
			require.Equal(t, c.warning != "", len(p.result.Warnings) > 0)
			require.Contains(t, fmt.Sprint(p.result.Warnings), c.warning)
			require.Equal(t, c.removed, append(p.result.Topics, Topic{})[0].Removed)
		})
	}
}
