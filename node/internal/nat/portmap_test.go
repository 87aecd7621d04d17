package nat

import (
	"testing"
	"testing/synctest"
	"time"

	basichost "github.com/libp2p/go-libp2p/p2p/host/basic"
	"github.com/stretchr/testify/require"
)

// search is a fake NATManager that represents one search for a gateway.
type search struct {
	basichost.NATManager
	found, closed bool
}

func (l *search) HasDiscoveredNAT() bool { return l.found }
func (l *search) Close() error           { l.closed = true; return nil }

func TestGatewaySearchIsRepeatedUntilItSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var searches []*search
		r := newPortMapper(func() basichost.NATManager {
			searches = append(searches, &search{found: len(searches) == 2})
			return searches[len(searches)-1]
		})
		require.False(t, r.HasDiscoveredNAT())
		synctest.Sleep(time.Hour)
		require.True(t, r.HasDiscoveredNAT())
		require.Len(t, searches, 3)
		require.Equal(t, []bool{true, true, false}, []bool{searches[0].closed, searches[1].closed, searches[2].closed})
		require.NoError(t, r.Close())
		require.True(t, searches[2].closed)
	})
}
