package e2e

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCoordinatesGiveTheRTTOfAnyPair(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("the first coordinates take 10 s")
	}
	o := real(t)
	o.Coordinates = true
	n := upWith(t, o, 3)
	c, ctx := n.client("n1"), n.within(2*soon)
	n.poll(ctx, "n1 to hold three measured coordinates", func() (any, bool) {
		all, err := c.Coordinates(ctx)
		return all, err == nil && len(all) == 3
	})
	rtt, err := strconv.ParseFloat(strings.TrimSpace(n.cli("n1", "rtt", "n2", "n3", "-q")), 64)
	require.NoError(t, err)
	require.Positive(t, rtt)
	require.Regexp(t, `^n1 \(.*\) to n2 \(.*\): about \S+s\n$`, n.cli("n1", "rtt", "n2"))
	require.Regexp(t, `^NAME +ID +RTT .*\nn1 +\S+ +0s .*\n(n[23] +\S+ +\d\S*s .*\n){2}`, n.cli("n1", "members", "--sort", "rtt"))
	_, exit := n.run("n1", "", "rtt", "nobody")
	require.Equal(t, 4, exit)
}
