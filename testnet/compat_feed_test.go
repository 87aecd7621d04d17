package testnet

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/internal/testbin"
)

func TestCompatOlderMemberWritesToAFeedAndRefusesReaders(t *testing.T) {
	t.Parallel()
	n, p := planNet(t, 3)
	old := n.using(testbin.Release(t, "0.4"))
	cli := func(name string, args ...string) string {
		out, err := runIn("", n.o.Binary, append([]string{"--home", n.l.home(name)}, args...)...)
		require.NoError(t, err)
		return strings.TrimSpace(out)
	}
	n.startWithFlags(p.Nodes[0], "--private")
	_, err := runIn("", n.o.Binary, "--home", n.l.home("n1"), "access", "publish", "members")
	require.ErrorContains(t, err, "cannot be published")
	cli("n1", "access", "publish", "main")
	old.startWithFlags(p.Nodes[1], "--invite", cli("n1", "access", "invite"))
	old.set("n2", "tea", "3")
	n.sees(n.within(soon), "n1", "tea", "3")

	n.startWithFlags(p.Nodes[2], "--authority", cli("n1", "id"), "--bootstrap", p.Nodes[1].tcpAddress())
	n.poll(n.within(soon), "the older member refuses the reader", func() (any, bool) {
		list := cli("n2", "access", "ls", "--json")
		return list, strings.Contains(list, cli("n3", "id"))
	})
	cli("n3", "peers", "connect", p.Nodes[0].tcpAddress()+"/p2p/"+cli("n1", "id"))
	n.sees(n.within(soon), "n3", "tea", "3")
	old.set("n2", "tea", "4")
	n.sees(n.within(soon), "n3", "tea", "4")
}
