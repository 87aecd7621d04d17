package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	dhtpb "github.com/libp2p/go-libp2p-kad-dht/pb"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/discovery"
)

// nowhere returns two loopback addresses on which nothing listens.
func nowhere() []multiaddr.Multiaddr {
	var addrs []multiaddr.Multiaddr
	a, b := rand.IntN(256), rand.IntN(256)
	for _, form := range []string{"/ip4/127.%d.%d.1/tcp/9", "/ip4/127.%d.%d.1/udp/9/quic-v1"} {
		addrs = append(addrs, multiaddr.StringCast(fmt.Sprintf(form, a, b)))
	}
	return addrs
}

// record returns a signed peer record for the owner, newer than all its earlier ones.
func (o *owner) record(addrs []multiaddr.Multiaddr) []byte {
	o.records = uint64(time.Now().UnixNano())
	envelope, err := record.Seal(&peer.PeerRecord{PeerID: o.peer, Addrs: addrs, Seq: o.records}, o.key)
	must(err)
	b, err := envelope.Marshal()
	must(err)
	return b
}

// peers keeps requesting peers from the node, and answers the node's requests with fake peers. It stays connected when
// it is refused, so that the node keeps asking it.
func peers(e *enemy) turn {
	e.host.SetStreamHandler(e.protocol("peers"), func(s network.Stream) {
		defer s.Close()
		_ = e.offer(newTalk(s))
	})
	return func(ctx context.Context) error {
		if err := e.ask(ctx); err != nil {
			e.siege.refused(e.assault, err)
		}
		return nil
	}
}

// ask starts one peer exchange and requests every record.
func (e *enemy) ask(ctx context.Context) error {
	t, err := e.open(ctx, e.protocol("peers"))
	if err != nil {
		return err
	}
	defer t.Reset()
	if _, err := t.Write([]byte{16}); err != nil {
		return err
	}
	var n [1]byte
	if _, err := io.ReadFull(t.Stream, n[:]); err != nil {
		return err
	}
	e.sent(1)
	if _, err := t.Write(binary.BigEndian.AppendUint16(nil, 1<<n[0]-1)); err != nil {
		return err
	}
	return t.over()
}

// offer serves one peer exchange, as described in package discovery, with as many fake peers as were requested.
func (e *enemy) offer(t *talk) error {
	var most [1]byte
	if _, err := io.ReadFull(t.Stream, most[:]); err != nil {
		return err
	}
	answer, records := most[:], make([][]byte, most[0])
	for i := range records {
		invented := newOwner(e.network, 1)
		records[i] = invented.record(nowhere())
		key := sha256.Sum256([]byte(invented.peer))
		answer = append(answer, key[:8]...)
		answer = binary.BigEndian.AppendUint64(answer, invented.records)
		answer = append(answer, 0, 0) // age: seconds since the peer was last connected
	}
	if _, err := t.Write(answer); err != nil {
		return err
	}
	var wanted [2]byte
	if _, err := io.ReadFull(t.Stream, wanted[:]); err != nil {
		return err
	}
	answer = nil
	for i, r := range records {
		if binary.BigEndian.Uint16(wanted[:])>>i&1 == 1 {
			answer = binary.BigEndian.AppendUint16(answer, uint16(len(r)))
			answer = append(answer, r...)
			e.sent(1)
		}
	}
	_, err := t.Write(answer)
	return err
}

// dht sends the node provider records for ever new keys, queries it for other keys, and answers its queries with fake
// peers.
func dht(e *enemy) turn {
	const batch = 16
	e.host.SetStreamHandler(e.protocol("kad"), func(s network.Stream) {
		defer s.Close()
		_ = e.mislead(newTalk(s))
	})
	rendezvous, err := multihash.Sum([]byte(discovery.Rendezvous(e.network)), multihash.SHA2_256, -1)
	must(err)
	var t *talk
	return func(ctx context.Context) error {
		if t == nil {
			if t, err = e.open(ctx, e.protocol("kad")); err != nil {
				return err
			}
			go drain(t.Stream)
		}
		_ = t.SetDeadline(time.Now().Add(patience))
		for i := range batch {
			id := newOwner(e.network, 1).id
			key, err := multihash.Encode(id[:], multihash.SHA2_256)
			must(err)
			if i == 0 {
				key = rendezvous
			}
			for _, kind := range []dhtpb.Message_MessageType{
				dhtpb.Message_ADD_PROVIDER, dhtpb.Message_GET_PROVIDERS, dhtpb.Message_FIND_NODE,
			} {
				m := dhtpb.NewMessage(kind, key, 0)
				me := peer.AddrInfo{ID: e.peer, Addrs: nowhere()}
				m.ProviderPeers = dhtpb.RawPeerInfosToPBPeers([]peer.AddrInfo{me})
				b, err := proto.Marshal(m)
				must(err)
				if err := t.out.WriteMsg(b); err != nil {
					return err
				}
				e.sent(1)
			}
		}
		return nil
	}
}

// mislead answers the node's DHT queries with fake peers.
func (e *enemy) mislead(t *talk) error {
	const closer = 20
	for {
		b, err := t.in.ReadMsg()
		if err != nil {
			return err
		}
		var m dhtpb.Message
		if err := proto.Unmarshal(b, &m); err != nil {
			return err
		}
		var all []peer.AddrInfo
		for range closer {
			all = append(all, peer.AddrInfo{ID: newOwner(e.network, 1).peer, Addrs: nowhere()})
		}
		m.CloserPeers, m.ProviderPeers = dhtpb.RawPeerInfosToPBPeers(all), dhtpb.RawPeerInfosToPBPeers(all)
		if b, err = proto.Marshal(&m); err != nil {
			return err
		}
		if err := t.out.WriteMsg(b); err != nil {
			return err
		}
	}
}
