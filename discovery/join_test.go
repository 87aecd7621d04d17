package discovery

import (
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/bootstrap"
)

func TestJoinRejectsBadInputAndCloseLeavesTheHostAsItWas(t *testing.T) {
	h, err := libp2p.New(libp2p.NoListenAddrs)
	require.NoError(t, err)
	defer h.Close()

	_, err = Join(h, "My Network")
	require.ErrorContains(t, err, `Network "My Network" must be`)
	_, err = Join(h, "test", "127.0.0.256")
	var malformed *bootstrap.AddrError
	require.ErrorAs(t, err, &malformed)

	overlay, err := Join(h, "test")
	require.NoError(t, err)
	require.Contains(t, h.Mux().Protocols(), PeersProtocol("test"))
	require.NoError(t, overlay.Close())
	require.NoError(t, overlay.Close())
	require.NotContains(t, h.Mux().Protocols(), PeersProtocol("test"))
	require.NotContains(t, h.Mux().Protocols(), dhtProtocol("test"))
}
