package members

// This file lets a member behind a NAT announce the NAT's address. Machines behind different NATs often have the same private one.

import (
	"context"
	"net/netip"

	"github.com/libp2p/go-libp2p/core/peer"
)

const outerIPName = "outer-ip" // of the announcement

// decodeOuterIP returns the zero value unless value is an IPv4 address.
func decodeOuterIP(value []byte) netip.Addr {
	ip, _ := netip.ParseAddr(string(value))
	if !ip.Is4() {
		return netip.Addr{}
	}
	return ip
}

// announceOuterIP publishes the address if it has changed.
func (o *Monitor) announceOuterIP(ctx context.Context, self peer.ID) error {
	ip := o.OuterIP()
	announced, err := o.announcements(ctx, outerIPName, self)
	if err != nil || decodeOuterIP(announced[self]) == ip {
		return err
	}
	if !o.outerIPRate.Allow() {
		return nil // a later review publishes the address that holds then
	}
	text, _ := ip.MarshalText() // it is empty for the zero value, and never fails
	return o.Replica.Announce(ctx, outerIPName, string(text))
}
