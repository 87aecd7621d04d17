package discovery

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	pb "github.com/libp2p/go-libp2p-kad-dht/pb"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-msgio"
	ma "github.com/multiformats/go-multiaddr"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
)

// written is a fake stream that reads from Reader and records whether it was reset.
type written struct {
	network.Stream
	io.Reader
	reset bool
}

func (w *written) Read(p []byte) (int, error) { return w.Reader.Read(p) }
func (w *written) Reset() error               { w.reset = true; return nil }

func TestMessagesPassUntilOneIsTooLong(t *testing.T) {
	var sent strings.Builder
	w := msgio.NewVarintWriter(&sent)
	sizes := []int{0, 1, 127, 128, 5000, maxFrame}
	for _, size := range sizes {
		require.NoError(t, w.WriteMsg(make([]byte, size)))
	}
	sent.Write(binary.AppendUvarint(nil, maxFrame+1))
	for name, reader := range map[string]io.Reader{
		"whole": strings.NewReader(sent.String()), "byte by byte": iotest.OneByteReader(strings.NewReader(sent.String())),
	} {
		t.Run(name, func(t *testing.T) {
			stream := &written{Reader: reader}
			s := &frameStream{Stream: stream, refused: new(atomic.Uint64)}
			r := msgio.NewVarintReaderSize(s, network.MessageSizeMax)
			for _, size := range sizes {
				m, err := r.ReadMsg()
				require.NoError(t, err)
				require.Len(t, m, size)
				r.ReleaseMsg(m)
			}
			require.False(t, stream.reset)
			_, err := r.ReadMsg()
			require.ErrorIs(t, err, errFrame)
			require.True(t, stream.reset)
			require.EqualValues(t, 1, s.refused.Load())
		})
	}
}

func TestLargestDHTResponseFitsWhateverAddressesPeersAdvertise(t *testing.T) {
	g := &dhtHost{Host: loopbackHost(t)}
	r := newRecords(g.ID(), []byte("key"))
	var peers []peer.ID
	for i := range sampleSize {
		_, id := newPeer(t)
		said := make([]ma.Multiaddr, 500)
		for k := range said {
			said[k] = ma.StringCast(fmt.Sprintf("/dns4/%d.%s/tcp/1", k, strings.Repeat("x", 2*i)))
		}
		require.NoError(t, r.add(r.key, peer.AddrInfo{ID: id, Addrs: said}))
		g.Host.Peerstore().AddAddrs(id, said, peerstore.ConnectedAddrTTL)
		peers = append(peers, id)
	}
	providers := r.sample(r.key)
	answer := pb.NewMessage(pb.Message_GET_PROVIDERS, make([]byte, 80), 0)
	answer.ProviderPeers = pb.PeerInfosToPBPeers(g.Network(), providers)
	answer.CloserPeers = g.withAddrs(peers[:bucketSize])
	require.LessOrEqual(t, proto.Size(answer), maxFrame)
	require.Greater(t, proto.Size(answer), maxFrame/2)
}

func TestUnterminatedLengthPrefixIsRejected(t *testing.T) {
	s := &frameStream{}
	require.False(t, s.follow([]byte{0x80, 0x80, 0x80, 0x80, 0x80}))
}

func TestOversizedDHTMessageResetsTheStream(t *testing.T) {
	h, hostile := loopbackHost(t), loopbackHost(t)
	d, stop := run(t, h, localConfig())
	defer stop()
	served := func() bool { return slices.Contains(h.Mux().Protocols(), dhtProtocol("test")) }
	require.Eventually(t, served, time.Minute, time.Millisecond)
	require.NoError(t, hostile.Connect(t.Context(), *host.InfoFromHost(h)))
	s, err := hostile.NewStream(context.Background(), h.ID(), dhtProtocol("test"))
	require.NoError(t, err)
	_, err = s.Write(binary.AppendUvarint(nil, network.MessageSizeMax))
	require.NoError(t, err)
	_, err = s.Read(make([]byte, 1))
	require.ErrorIs(t, err, network.ErrReset)
	require.EqualValues(t, 1, d.Counters().Dropped.Frame)
}
