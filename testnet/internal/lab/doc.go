// Package lab only supports tests. It creates small virtual networks on this machine, for tests that need more than
// loopback. It provides hosts with their own addresses, NATs with hosts behind them, and links that can lose, delay,
// throttle or block packets. Every host and every NAT is a Linux network namespace.
//
//	 host 0            host 1           a NAT ---+---- host 2, 192.168.1.2
//	11.0.0.1          11.0.0.2        11.0.0.3   +---- host 3, 192.168.1.3
//	 eth0              eth0             eth0
//	  |                 |                 |             veth pairs
//	  p1                p2                p3
//	  +----- switch (bridge, nftables) ---+             in a namespace of its own
//
// The addresses in the upper row are outside the private ranges, so libp2p treats them as public. A NAT's kind determines its behaviour.
//
// Hosts are untidy, as real ones are. Each also has an IPv6 address on eth0, two container bridges and a second
// interface. Switches drop multicast until AllowMulticast is called.
//
// The lab is invisible from outside: its namespaces have no names, and it adds no interface or rule to the machine's own namespace. A
// namespace exists only while a thread of this process, or a process started in it, is alive. The kernel kills the lab's processes when
// this process dies, so nothing is left behind however it ends.
//
// The package requires Linux, root, and the programs ip (Debian: iproute2) and nft (nftables); Available reports what is missing. NATs
// of the kind UPnP also require miniupnpd.
package lab
