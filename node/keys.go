package node

import (
	"context"
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// maxKeysNamed is the number of at-risk keys that the health check lists per topic.
const maxKeysNamed = 3

// keysChecks warns about shared keys that will be dropped when their writer is forgotten. It returns nil if there are none.
func (n *Node) keysChecks(ctx context.Context) []Check {
	c := Check{
		Name: "keys", Status: CheckWarn,
		Hint: "p2pnode state ls --at-risk lists them; set them again on a running node, or see p2pnode errors " + CodeKeysAtRisk,
	}
	total := 0
	for _, name := range n.cfg.Network.Topics {
		topic, err := n.replica.Topic(name)
		if err != nil {
			return []Check{stoppedCheck(err)}
		}
		values, err := topic.List(ctx, replica.ListOptions{AtRisk: true})
		if err != nil {
			return []Check{stoppedCheck(err)}
		}
		total += len(values)
		for _, v := range values[:min(len(values), maxKeysNamed)] {
			c.Lines = append(c.Lines, fmt.Sprintf("%.80q on topic %s", v.Key, name))
		}
	}
	switch total {
	case 0:
		return nil
	case 1:
		c.Detail = "1 shared key will be lost: its writer is gone and no node has adopted it"
	default:
		c.Detail = fmt.Sprintf("%d shared keys will be lost: their writers are gone and no node has adopted them", total)
	}
	c.Detail += " (" + CodeKeysAtRisk + ")"
	return []Check{c}
}
