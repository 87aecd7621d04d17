package discovery_test

import (
	"fmt"
	"log"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"

	"github.com/p2pnode/p2pnode/discovery"
)

// Two hosts that know only a seed find each other.
func ExampleJoin() {
	var hosts []host.Host
	var seeds []string
	for range 3 {
		h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"))
		if err != nil {
			log.Fatal(err)
		}
		defer h.Close()
		overlay, err := discovery.Join(h, "example-app", seeds...)
		if err != nil {
			log.Fatal(err)
		}
		defer overlay.Close()
		hosts = append(hosts, h)
		seeds = []string{fmt.Sprintf("%s/p2p/%s", hosts[0].Addrs()[0], hosts[0].ID())}
	}

	for hosts[1].Network().Connectedness(hosts[2].ID()) != network.Connected {
		time.Sleep(10 * time.Millisecond)
	}
	fmt.Println("connected")
	// Output: connected
}
