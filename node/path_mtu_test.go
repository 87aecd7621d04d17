package node

import (
	"crypto/rand"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/marcopolo/simnet"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// shrinkingPath drops the packets that exceed its MTU, without ICMP.
type shrinkingPath struct{ mtu atomic.Int64 }

func (p *shrinkingPath) socket(c *simnet.SimConn) net.PacketConn { return pathSocket{c, p} }

type pathSocket struct {
	*simnet.SimConn
	path *shrinkingPath
}

func (s pathSocket) WriteTo(packet []byte, to net.Addr) (int, error) {
	const headers = 48 // of IPv6 and UDP
	if int64(headers+len(packet)) > s.path.mtu.Load() {
		return len(packet), nil
	}
	return s.SimConn.WriteTo(packet, to)
}

// SyscallConn lets quic-go assume that it has forbidden fragmentation. On other sockets it never discovers the MTU.
func (pathSocket) SyscallConn() (syscall.RawConn, error) { return noSyscalls{}, nil }

type noSyscalls struct{ syscall.RawConn }

func (noSyscalls) Control(func(uintptr)) error { return nil }

func TestReplicationGoesOnWhenThePathMTUShrinks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path := new(shrinkingPath)
		path.mtu.Store(1500)
		s := startSimFeedOn(t, path, asFeed, 2)
		s.subscribe()
		s.requireGossip()

		// One member has dialled, and the other has accepted. Each writes a value that fills several packets.
		exchange := func(round int) {
			for _, writer := range s.members {
				key, value := fmt.Sprint(writer.cfg.Node.Name, "/", round), make([]byte, 10_000)
				_, _ = rand.Read(value)
				_, err := writer.topic(t).Set(t.Context(), key, value, replica.WriteOptions{})
				require.NoError(t, err)
				s.await(time.Second, "it has "+key, func(sub *simSubscriber) bool { return sub.heard(key) })
				time.Sleep(time.Second)
				for _, m := range s.members {
					entry, err := m.topic(t).Get(t.Context(), key, "")
					require.NoError(t, err, "%s lacks %s", m.cfg.Node.Name, key)
					require.Equal(t, value, entry.Value)
				}
			}
		}
		connections := func() (all []string) {
			for _, m := range s.members {
				all = append(all, convert(m.bare.Network().Conns(), network.Conn.ID)...)
			}
			return all
		}
		for round := range 5 { // enough traffic for quic-go to find the larger MTU, if it may
			exchange(round)
		}
		before := connections()
		path.mtu.Store(1280)
		for round := range 15 {
			exchange(5 + round)
		}
		require.Subset(t, connections(), before, "no connection was replaced")
	})
}
