package main

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyListeningPortsShareARegion(t *testing.T) {
	for _, c := range []struct {
		name     string
		protocol byte
		from, to uint16
		want     bool
	}{
		{"listeners of one region", unix.IPPROTO_TCP, 40001, 40007, true},
		{"listeners of two regions", unix.IPPROTO_TCP, 40001, 40003, false},
		{"from a dialer's own port", unix.IPPROTO_TCP, 40004, 40007, false},
		{"to a dialer's own port", unix.IPPROTO_TCP, 40007, 40004, false},
		{"QUIC on an even port", unix.IPPROTO_UDP, 40004, 40007, true},
	} {
		packet := make([]byte, 20)
		packet[0], packet[9] = 0x45, c.protocol
		packet = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(packet, c.from), c.to)
		if got := withinRegion(packet); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
