package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/security/noise"
	quic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/libp2p/go-msgio"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/discovery"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// patience is the timeout of every operation of an enemy.
const patience = 10 * time.Second

// noDeadline clears the deadline of a stream that may be idle for a long time.
var noDeadline time.Time

var errDial = errors.New("cannot connect")

// enemy is one identity that attacks one node. Only one goroutine uses it, apart from the handlers of inbound streams.
type enemy struct {
	siege   *siege
	*owner  // its identity
	assault string
	node    peer.AddrInfo // the target, with only the address that this enemy dials
	host    host.Host
	gossips network.Stream // its gossipsub stream; nil until first used
	ends    []func()       // functions that close its resources other than the host
}

// newEnemy creates identity number i of an assault. Successive identities use successive addresses of the node.
func (s *siege) newEnemy(assault string, node peer.AddrInfo, i int) *enemy {
	e := &enemy{siege: s, owner: newOwner(s.network, hour), assault: assault}
	e.node = peer.AddrInfo{ID: node.ID, Addrs: []multiaddr.Multiaddr{node.Addrs[i%len(node.Addrs)]}}
	h, err := libp2p.New(
		libp2p.Identity(e.key), libp2p.NoListenAddrs, libp2p.DisableRelay(), libp2p.DisableMetrics(),
		libp2p.Transport(tcp.NewTCPTransport), libp2p.Transport(quic.NewTransport), libp2p.Security(noise.ID, noise.New),
		libp2p.ResourceManager(&network.NullResourceManager{}), libp2p.ConnectionManager(connmgr.NullConnMgr{}),
		libp2p.DisableIdentifyAddressDiscovery(),
	)
	must(err)
	e.host = h
	return e
}

func (e *enemy) close() {
	for _, end := range e.ends {
		end()
	}
	_ = e.host.Close()
}

func (e *enemy) connect(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if err := e.host.Connect(ctx, e.node); err != nil {
		return fmt.Errorf("%w: %w", errDial, err)
	}
	e.siege.count(e.assault, func(t *tally) { t.Identities++ })
	return nil
}

// sent adds n to the assault's count of items sent.
func (e *enemy) sent(n int) { e.siege.count(e.assault, func(t *tally) { t.Sent += n }) }

// protocol returns the ID of one of the network's protocols: sync, beat, peers or kad.
func (e *enemy) protocol(name string) protocol.ID {
	return protocol.ID(discovery.Rendezvous(e.network) + "/" + name + "/1.0.0")
}

// open opens a stream with a deadline of patience.
func (e *enemy) open(ctx context.Context, id protocol.ID) (*talk, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s, err := e.host.NewStream(ctx, e.node.ID, id)
	if err != nil {
		return nil, err
	}
	return newTalk(s), nil
}

// talk is a stream of length-prefixed frames.
type talk struct {
	network.Stream
	in  msgio.ReadCloser
	out msgio.WriteCloser
}

func newTalk(s network.Stream) *talk {
	_ = s.SetDeadline(time.Now().Add(patience)) // fails only on a closed stream, which later calls report
	return &talk{s, msgio.NewVarintReaderSize(s, 1<<20), msgio.NewVarintWriter(s)}
}

// over closes the enemy's side of the stream and waits until the node closes its own. An error means that the node did
// not accept everything.
func (t *talk) over() error {
	if err := t.CloseWrite(); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, t.Stream)
	return errors.Join(err, t.Close())
}

func (t *talk) say(f *wire.SyncFrame) error { return t.out.WriteMsg(wire.MarshalSyncFrame(f)) }

func (t *talk) hear() (wire.SyncFrame, error) {
	b, err := t.in.ReadMsg()
	if err != nil {
		return wire.SyncFrame{}, err
	}
	return wire.UnmarshalSyncFrame(b)
}
