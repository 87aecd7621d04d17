package node

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

func TestTheFirstPublicationHoldsTheAddresses(t *testing.T) {
	t.Parallel()
	n, err := New(localConfig(t, "a"), Options{keySource: testseed.Reader(t)})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	stopped := make(chan error, 1)
	go func() { stopped <- n.replica.Run(t.Context()) }() // alone, so that nothing publishes a second time
	defer func() { require.NoError(t, errors.Join(n.replica.Close(), <-stopped)) }()
	_, err = n.replica.Generation(deadline(t)) // waits for the first publication
	require.NoError(t, err)

	members, err := n.Topic(wire.Members)
	require.NoError(t, err)
	record, err := members.Get(deadline(t), description.AddrsKey, "")
	require.NoError(t, err)
	require.ElementsMatch(t, n.host.Addrs(), description.AddrsOf(record))
}
