// This file reports shared keys whose holders are gone and that no node has adopted.

package node

import (
	"fmt"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// unadoptedProblems returns one warning for all such keys, or nil if there are none.
func unadoptedProblems(all []replica.Unadopted, members []replica.Member) []Problem {
	if len(all) == 0 {
		return nil
	}
	total, holders := 0, []string{}
	for _, u := range all {
		total, holders = total+u.Keys, append(holders, labelOf(u.Member, members))
	}
	slices.Sort(holders)
	names := joinLimited(slices.Compact(holders), func(name string) string { return name })
	p := Problem{
		Level: "warn", Code: CodeKeysAtRisk,
		Hint: "p2pnode state ls --at-risk lists them; set them again on a running node, or see p2pnode errors " + CodeKeysAtRisk,
	}
	switch {
	case all[0].Retained && total == 1:
		p.Detail = "1 shared key is kept in the signed copy of " + names + ": its writer is gone and no node has adopted it"
	case all[0].Retained:
		p.Detail = fmt.Sprintf("%d shared keys are kept in the signed copy of %s: their writers are gone and no node has adopted them", total, names)
	case total == 1:
		p.Detail = "1 shared key will be lost: its writer is gone and no node has adopted it"
	default:
		p.Detail = fmt.Sprintf("%d shared keys will be lost: their writers are gone and no node has adopted them", total)
	}
	return []Problem{p}
}
