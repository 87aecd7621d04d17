// This file applies the rules to a running node, and remembers the result across restarts.

package hostaddr

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// file holds Chooser.learned in the data directory, so that a restart does not move the node's services.
const file = "address"

// Chooser chooses a node's address. Set the fields first. Load and Choose must not be called concurrently.
type Chooser struct {
	Machine
	Setting Setting
	Dir     string // the data directory, or ""
	Log     *slog.Logger

	learned  netip.Addr   // the last choice that rested on connections to members
	expected []netip.Addr // the peers that stand in for members until then
}

// Load restores the choice of the previous run. expected are the addresses through which the node is going to join.
func (c *Chooser) Load(expected []netip.Addr) {
	c.expected = expected
	if c.Dir != "" {
		text, _ := os.ReadFile(filepath.Join(c.Dir, file)) // if it is missing or damaged, the node chooses again
		c.learned, _ = netip.ParseAddr(strings.TrimSpace(string(text)))
	}
}

// Choose returns the value of the key node.ip, which is "" if the advertised addresses leave no choice. members returns
// the remote addresses of the connections to members.
func (c *Chooser) Choose(advertised []multiaddr.Multiaddr, members func() []netip.Addr) string {
	candidates := addrrank.IPs(advertised)
	if len(candidates) <= 1 && c.Setting == "" {
		return ""
	}
	return c.choose(choice{c.view(), candidates}, members())
}

func (c *Chooser) choose(from choice, members []netip.Addr) string {
	if c.Setting != "" {
		selected := c.Setting.selects(from.view)
		from.candidates = slices.DeleteFunc(from.candidates, func(ip netip.Addr) bool {
			return !slices.Contains(selected, ip)
		})
	}
	if len(from.candidates) == 0 {
		return addrrank.NoAddress
	}
	ip := from.byMembers(members, c.learned)
	if ip.IsValid() {
		c.remember(ip)
	} else if ip = from.byMembers(c.expected, netip.Addr{}); !ip.IsValid() {
		ip = from.byDefault()
	}
	if other := from.otherFamily(ip); other.IsValid() {
		return ip.String() + " " + other.String()
	}
	return ip.String()
}

func (c *Chooser) remember(ip netip.Addr) {
	if ip != c.learned && c.Dir != "" {
		if err := atomicfile.Write(filepath.Join(c.Dir, file), []byte(ip.String()+"\n")); err != nil {
			c.Log.Warn("cannot store this node's address; it will be chosen again at the next start", "error", err)
		}
	}
	c.learned = ip
}

// Configured returns the addresses that the setting selects, with the ports at which the host listens on that IP family.
// found are the addresses that the host has detected.
func (c *Chooser) Configured(found []multiaddr.Multiaddr) (all []multiaddr.Multiaddr) {
	v := c.view()
	listeners := multiaddr.FilterAddrs(found, func(a multiaddr.Multiaddr) bool {
		ip, _ := addrs.IP(a)
		return (ip.IsLoopback() || v.owns(ip)) && addrs.KnownTransport(a[1:])
	})
	for _, ip := range c.Setting.selects(v) {
		host, _ := manet.FromIP(ip.AsSlice()) // it is valid
		for _, l := range listeners {
			if l[0].Code() == host[0].Code() {
				all = append(all, host.Encapsulate(l[1:]))
			}
		}
	}
	return multiaddr.Unique(all)
}
