package main

import (
	"fmt"
	"os/exec"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/protocol/circuitv2/relay"
)

// This file runs the relay of -link relay, through which all connections then pass.

// publicIP exists only in this program's network namespace. Nodes take no reservation at a loopback address.
const publicIP = "11.0.0.1"

// startRelay returns the address of a new relay without limits. It needs isolate.
func startRelay() (string, error) {
	if said, err := exec.Command("ip", "addr", "add", publicIP+"/32", "dev", "lo").CombinedOutput(); err != nil {
		return "", fmt.Errorf("adding an address: %w: %s", err, said)
	}
	h, err := libp2p.New(libp2p.ListenAddrStrings("/ip4/"+publicIP+"/tcp/0"), libp2p.ResourceManager(&network.NullResourceManager{}))
	if err != nil {
		return "", err
	}
	const plenty = 1024
	r := relay.DefaultResources()
	r.Limit, r.MaxReservations, r.MaxCircuits, r.MaxReservationsPerIP = nil, plenty, plenty, plenty
	_, err = relay.New(h, relay.WithResources(r))
	return fmt.Sprintf("%s/p2p/%s", h.Addrs()[0], h.ID()), err
}

func circuitAddr(relay string, id peer.ID) string {
	return fmt.Sprintf("%s/p2p-circuit/p2p/%s", relay, id)
}
