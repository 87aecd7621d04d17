package invite

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/testnet/quicnet"
)

func TestOnlyAConnectionToAMemberOfTheTokenEndsTheBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := quicnet.New(t, func(*simnet.Packet) time.Duration { return time.Millisecond })
		var hosts []host.Host
		for _, ip := range []string{"1.0.0.1", "1.0.0.2", "1.0.0.3"} {
			h := net.Host(ip, 0)
			defer h.Close()
			hosts = append(hosts, h)
		}
		joiner, stranger, member := hosts[0], hosts[1], hosts[2]
		go func() {
			for _, h := range []host.Host{stranger, member} {
				time.Sleep(10 * time.Second)
				assert.NoError(t, joiner.Connect(t.Context(), *host.InfoFromHost(h)))
			}
		}()
		began := time.Now()
		Token{Peers: []peer.AddrInfo{{ID: member.ID()}}}.backOff(t.Context(), joiner, time.Minute)
		require.Equal(t, 20*time.Second, time.Since(began).Round(time.Second))
		time.Sleep(time.Second) // until Connect has returned
	})
}
