package lab

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// lossScale is the range of the random number that decides whether a packet is dropped.
const lossScale = 10_000

// faults are the faults on the link between a host or NAT and its switch.
type faults struct {
	silent bool
	loss   float64 // fraction of the packets to the host that are dropped
	rate   int     // bits per second in each direction; 0: unlimited
	side   int     // side of a partition, from 1; 0 reaches all sides
	line   *line   // adds the delay; nil if none was ever set
}

// Silence drops every IP packet from and to host i, like a distant link failure. ARP still works, so no kernel reports the host as
// unreachable.
func (l *Lab) Silence(i int) error {
	return l.change(func() error {
		l.hosts[i].silent = true
		return l.hosts[i].segment.filter()
	})
}

// Loss randomly drops the given fraction, 0 to 1, of the IP packets sent to host i. Packets from the host are not affected.
func (l *Lab) Loss(i int, fraction float64) error {
	if !(fraction >= 0 && fraction <= 1) {
		return fmt.Errorf("loss must be 0 to 1, not %v", fraction)
	}
	return l.change(func() error {
		l.hosts[i].loss = fraction
		return l.hosts[i].segment.filter()
	})
}

// Delay adds d to the latency of every packet from and to host i. It requires /dev/net/tun.
func (l *Lab) Delay(i int, d time.Duration) error {
	return l.change(func() error {
		h := l.hosts[i]
		if h.line == nil {
			if d <= 0 {
				return nil
			}
			if err := h.segment.lengthen(h); err != nil {
				return err
			}
		}
		h.line.delay.Store(int64(d))
		return nil
	})
}

// Limit restricts the link of host i to the given bits per second in each direction, with a queue of 300 ms. A rate of 0
// removes the limit.
func (l *Lab) Limit(i, bitsPerSecond int) error {
	if bitsPerSecond < 0 {
		return fmt.Errorf("a rate must be at least 0, not %d", bitsPerSecond)
	}
	return l.change(func() error { return l.hosts[i].limit(bitsPerSecond) })
}

func (h *host) limit(rate int) error {
	if rate == h.rate {
		return nil
	}
	shape := func(ns *namespace, device string) error {
		if rate == 0 {
			return ns.run("", "tc", "qdisc", "del", "dev", device, "root")
		}
		return ns.run(fmt.Sprintf("qdisc replace dev %s root tbf rate %dbit burst 4k latency 300ms\n", device, rate), "tc", "-batch", "-")
	}
	h.rate = rate
	return errors.Join(shape(h.namespace, "eth0"), shape(h.segment.namespace, h.port))
}

// Restore removes the effects of Silence, Loss, Delay and Limit on host i.
func (l *Lab) Restore(i int) error {
	return l.change(func() error {
		h := l.hosts[i]
		h.silent, h.loss = false, 0
		if h.line != nil {
			h.line.delay.Store(0)
		}
		return errors.Join(h.limit(0), h.segment.filter())
	})
}

// Partition silently drops all packets between hosts on different sides, replacing any earlier partition. A host that is on no side can
// reach all hosts. With no sides, the partition is healed. Hosts behind the same NAT are always on the same side.
func (l *Lab) Partition(sides ...[]int) error {
	return l.change(func() error {
		side := map[*host]int{}
		for s, hosts := range sides {
			for _, i := range hosts {
				h := l.hosts[i].outer()
				if was, ok := side[h]; ok && was != s+1 {
					return fmt.Errorf("host %d, or another behind its NAT, is on two sides", i)
				}
				side[h] = s + 1
			}
		}
		for _, h := range l.public.hosts {
			h.side = side[h]
		}
		return l.public.filter()
	})
}

// filter replaces the rules of the switch atomically.
func (s *segment) filter() error {
	var from, to, between strings.Builder
	for _, chain := range []*strings.Builder{&from, &to, &between} {
		chain.WriteString("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n") // IPv6's ARP
	}
	if !s.multicast {
		// Only on the way to a host: a UPnP search must still cross a delay line to the gateway.
		fmt.Fprintln(&between, `oifname "p*" ip daddr 224.0.0.0/4 drop`)
		fmt.Fprintln(&between, `oifname "p*" ip6 daddr ff00::/8 drop`)
	}
	for _, h := range s.hosts {
		if h.silent {
			fmt.Fprintf(&from, "iifname %s meta protocol != arp drop\n", h.port)
			fmt.Fprintf(&to, "oifname %s meta protocol != arp drop\n", h.port)
		} else if h.loss > 0 {
			fmt.Fprintf(&to, "oifname %s meta protocol != arp numgen random mod %d < %d drop\n", h.port, lossScale, int(h.loss*lossScale))
		}
		var others []string
		for _, other := range s.hosts {
			if h.side != 0 && other.side != 0 && other.side != h.side {
				others = append(others, other.plug())
			}
		}
		if len(others) > 0 {
			fmt.Fprintf(&between, "iifname %s oifname { %s } meta protocol != arp drop\n", h.plug(), strings.Join(others, ", "))
		}
	}
	return s.run(fmt.Sprintf(`
table bridge lab
delete table bridge lab
table bridge lab {
	chain from {
		type filter hook prerouting priority 0
		%s
	}
	chain between {
		type filter hook forward priority 0
		%s
	}
	chain to {
		type filter hook postrouting priority 0
		%s
	}
}
`, &from, &between, &to), "nft", "-f", "-")
}
