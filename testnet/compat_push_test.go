package testnet

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

// counted returns a node's counter with the given name and label value.
func (n testNet) counted(name, metric, label, value string) (count float64) {
	n.t.Helper()
	status, err := n.client(name).Status(n.within(soon))
	require.NoError(n.t, err)
	for _, m := range status.Counters {
		if m.Name == metric && m.Labels[label] == value {
			count += m.Value
		}
	}
	return count
}

func TestCompatReleasedNodeGetsRumorsWhileOthersPush(t *testing.T) {
	t.Parallel()
	eachRelease(t, func(t *testing.T, version string) {
		current := currentBinary(t)
		n := mixedNet{upMixed(t, testbin.Release(t, version), current, current), map[string]string{}}
		writeUntil := func(what string, count func() float64, writers ...string) {
			before := count()
			n.poll(n.within(soon), what, func() (any, bool) {
				for i := range 10 {
					key := fmt.Sprint("app/", len(n.want))
					n.set(writers[i%len(writers)], key, "value")
					n.want[key] = "value"
				}
				added := count() - before
				return added, added >= 20
			})
		}
		pushes := func() float64 { return n.counted("n2", "p2pnode_pushes_total", "event", "sent") }
		rumors := func() float64 { return n.counted("n1", "p2pnode_state_applied_total", "path", "rumor") }
		writeUntil("pushes between the current nodes", pushes, "n1", "n2", "n3")
		writeUntil("rumors at the released node", rumors, "n2", "n3")
		n.converges()
	})
}
