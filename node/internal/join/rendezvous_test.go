package join

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
)

// The vector is that of section 21 of PROTOCOL.md.
func TestRendezvousKey(t *testing.T) {
	authority := peer.ID("\x00\x24\x08\x01\x12\x20" + string(make([]byte, 32)))
	require.Equal(t, "12208e0105d7a6a1b2bc5ddd5f5e388cf30a073901791f0e676f32430b912e748db9", rendezvousKey("main", authority).HexString())
}

// hostWithID is a host of which only the ID can be used.
type hostWithID struct{ host.Host }

func (hostWithID) ID() peer.ID { return "self" }

func TestForeignRecordsDisplaceNoMember(t *testing.T) {
	var found []peer.ID
	r := Rendezvous{
		Host: hostWithID{}, Admits: func(id peer.ID) bool { return id == "member" },
		Found: func(p peer.AddrInfo) { found = append(found, p.ID) },
	}
	collect := r.collector(nil)
	for i := range 1000 {
		collect(peer.AddrInfo{ID: peer.ID(fmt.Sprint(i))})
	}
	collect(peer.AddrInfo{ID: "member"})
	require.Equal(t, []peer.ID{"member"}, found[maxFound:])
}
