package hostopts

import (
	"testing"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/quic-go/quic-go"
	"github.com/stretchr/testify/require"
)

// The test fails if a new libp2p has moved the configuration of its server.
func TestPacketsOfDialledAndAcceptedConnectionsNeverGrow(t *testing.T) {
	manager, err := quicreuse.NewConnManager(quic.StatelessResetKey{}, quic.TokenGeneratorKey{})
	require.NoError(t, err)
	defer manager.Close()
	shared, err := New(Config{})
	require.NoError(t, err)
	h, err := libp2p.New(shared, libp2p.NoListenAddrs, libp2p.QUICReuse(func() *quicreuse.ConnManager { return manager }))
	require.NoError(t, err)
	defer h.Close()

	configs := quicConfigs(manager)
	require.Len(t, configs, 2)
	for _, cfg := range configs {
		require.True(t, cfg.DisablePathMTUDiscovery)
		require.EqualValues(t, packetSize, cfg.InitialPacketSize)
	}
}
