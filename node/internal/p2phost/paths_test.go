package p2phost

import (
	"net/netip"
	"testing"
	"time"

	"github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
)

func TestTCPIsAvoidedOnlyAfterARecentStall(t *testing.T) {
	p := NewPaths()
	p.holes.Add(netip.MustParseAddr("10.0.0.2"), BlackHole{At: time.Now()})
	p.holes.Add(netip.MustParseAddr("10.0.0.3"), BlackHole{At: time.Now().Add(-preferQUICFor)})
	for ip, avoided := range map[string]bool{"10.0.0.2": true, "10.0.0.3": false, "10.0.0.4": false} {
		require.Equal(t, avoided, p.AvoidsTCP(multiaddr.StringCast("/ip4/"+ip+"/tcp/4747")), ip)
	}
}
