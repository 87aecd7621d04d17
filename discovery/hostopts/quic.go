// This file fixes the size of QUIC's packets.

package hostopts

import (
	"reflect"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/pnet"
	"github.com/libp2p/go-libp2p/core/transport"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/quic-go/quic-go"
)

// packetSize is the UDP payload that fits into IPv6's smallest MTU, 1,280 bytes, which is also that of many VPNs.
const packetSize = 1232

// newQUIC is the constructor of a QUIC transport whose packets never grow. quic-go would raise their size to the path's MTU and
// never lower it, so a connection would stall when its route moves into a tunnel.
func newQUIC(key crypto.PrivKey, manager *quicreuse.ConnManager, psk pnet.PSK, gater connmgr.ConnectionGater,
	resources network.ResourceManager, options ...libp2pquic.Option,
) (transport.Transport, error) {
	for _, cfg := range quicConfigs(manager) {
		cfg.InitialPacketSize, cfg.DisablePathMTUDiscovery = packetSize, true
	}
	return libp2pquic.NewTransport(key, manager, psk, gater, resources, options...)
}

// quicConfigs returns the configurations for dialled and for accepted connections. libp2p exports only the former. If a later version
// keeps the latter elsewhere, it is left out, and a stalled connection is replaced when it does not answer a ping.
//
// The socket is no alternative. One that hides its system calls loses batching and the source address of replies, and one that drops
// large packets would drop all if quic-go raised its initial size.
func quicConfigs(manager *quicreuse.ConnManager) []*quic.Config {
	configs := []*quic.Config{manager.ClientConfig()}
	server := reflect.ValueOf(manager).Elem().FieldByName("serverConfig")
	if server.IsValid() && server.Type() == reflect.TypeFor[*quic.Config]() && !server.IsNil() {
		configs = append(configs, (*quic.Config)(server.UnsafePointer()))
	}
	return configs
}
