// This file answers the DHT requests of other peers. The DHT's own handler would put the records of any key into a
// store that has no bound and cannot be replaced.

package discovery

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	pb "github.com/libp2p/go-libp2p-kad-dht/pb"
	kbucket "github.com/libp2p/go-libp2p-kbucket"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-msgio"
	"github.com/libp2p/go-msgio/pbio"
	ma "github.com/multiformats/go-multiaddr"
)

// dhtIdleTimeout is how long a stream may wait for its next request, as in the DHT's own handler.
const dhtIdleTimeout = time.Minute

var errNoOwnRecord = errors.New("the request has no addresses of its sender")

// serve answers the requests on s until the peer closes it.
func (g *dhtHost) serve(s network.Stream) {
	if err := g.answerAll(s); errors.Is(err, io.EOF) {
		_ = s.Close()
	} else {
		_ = s.Reset()
	}
}

func (g *dhtHost) answerAll(s network.Stream) error {
	idle := time.AfterFunc(dhtIdleTimeout, func() { _ = s.Reset() })
	defer idle.Stop()
	for frames := msgio.NewVarintReaderSize(s, maxFrame); ; idle.Reset(dhtIdleTimeout) {
		frame, err := frames.ReadMsg()
		if err != nil {
			return err
		}
		var request pb.Message
		if err := pb.Unmarshal(frame, &request); err != nil {
			return err
		}
		response, err := g.answer(s.Conn().RemotePeer(), &request)
		if err != nil {
			return err
		}
		if response == nil {
			continue
		}
		if err := pbio.NewDelimitedWriter(s).WriteMsg(response); err != nil {
			return err
		}
	}
}

// answer returns the response to a request, or nil if that type of request has none.
func (g *dhtHost) answer(from peer.ID, request *pb.Message) (*pb.Message, error) {
	key := request.GetKey()
	response := pb.NewMessage(request.GetType(), nil, request.GetClusterLevel())
	switch request.GetType() {
	case pb.Message_PING:
	case pb.Message_FIND_NODE:
		closest := g.closest(key, from)
		if target := peer.ID(key); !slices.Contains(closest, target) {
			closest = slices.Insert(closest, 0, target) // also if it is this node, the requester, or no DHT server
		}
		response.CloserPeers = g.withAddrs(closest)
	case pb.Message_GET_PROVIDERS:
		response.Key = key
		response.CloserPeers = g.withAddrs(g.closest(key, from))
		response.ProviderPeers = pb.PeerInfosToPBPeers(g.Network(), g.records.sample(key))
	case pb.Message_ADD_PROVIDER:
		return nil, g.addProvider(from, request)
	default:
		return nil, fmt.Errorf("unsupported DHT request %v", request.GetType())
	}
	return response, nil
}

// closest returns the peers of the routing table that are closest to key, without the requester.
func (g *dhtHost) closest(key []byte, requester peer.ID) []peer.ID {
	d := g.dht.Load()
	if d == nil {
		return nil
	}
	peers := d.RoutingTable().NearestPeers(kbucket.ConvertKey(string(key)), bucketSize+1)
	peers = slices.DeleteFunc(peers, func(p peer.ID) bool { return p == requester })
	return peers[:min(len(peers), bucketSize)]
}

// withAddrs describes those of peers whose addresses are known. It limits the addresses, because a peer that claims
// hundreds would make every response that lists it too long, and the requester would drop this node.
func (g *dhtHost) withAddrs(peers []peer.ID) []*pb.Message_Peer {
	var known []peer.AddrInfo
	for _, p := range peers {
		if addrs := fitting(g.Peerstore().Addrs(p)); len(addrs) > 0 {
			known = append(known, peer.AddrInfo{ID: p, Addrs: addrs})
		}
	}
	return pb.PeerInfosToPBPeers(g.Network(), known)
}

// addProvider stores the record that from has sent about itself. Records are not signed, so others are ignored.
func (g *dhtHost) addProvider(from peer.ID, request *pb.Message) error {
	var addrs []ma.Multiaddr
	for _, p := range request.GetProviderPeers() {
		if peer.ID(p.GetId()) == from {
			addrs = p.Addresses()
		}
	}
	if len(addrs) == 0 {
		return errNoOwnRecord
	}
	if g.loopbackOnly {
		addrs = loopback(addrs)
	}
	return g.records.add(request.GetKey(), peer.AddrInfo{ID: from, Addrs: addrs})
}
