//go:build !linux

package silence

import "net/netip"

// tcpReader knows nothing, because only Linux describes a socket by its addresses.
type tcpReader struct{}

func (*tcpReader) read(_, _ netip.AddrPort) acks { return acks{} }
func (*tcpReader) close()                        {}
