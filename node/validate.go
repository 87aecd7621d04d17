// This file holds the validation of a Config beyond its tags: the syntax of values, and rules that relate several settings.

package node

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/bootstrap"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/hostaddr"
	"github.com/p2pnode/p2pnode/node/internal/locate"
)

const (
	maxNodeName = 64 // bytes

	maxAuthorities = 16
)

// Fault describes one invalid setting.
type Fault struct {
	Field string // as in config.toml: section.key
	Value string // as given
	Want  string // the allowed range, or what is wrong with the value
	Err   error  // a more specific error, such as *bootstrap.AddrError; may be nil
}

// What an error repeats of a configuration. Guesses: a multiaddr with a relay fits, and the error fits on a screen.
const (
	maxFaultText   = 300 // bytes of a value, and of its explanation
	maxFaultsShown = 20
)

func (f Fault) String() string {
	return fmt.Sprintf("%s = %s: %s", f.Field, input.Clip(f.Value, maxFaultText), input.Clip(f.Want, maxFaultText))
}

// ConfigError lists every invalid setting of a Config, in field order. Its text shows a repeated mistake once, with its count.
type ConfigError struct{ Faults []Fault }

// tableIndex matches the position of a table in a Field such as service[2].port.
var tableIndex = regexp.MustCompile(`\[\d+\]`)

func (e *ConfigError) Error() string {
	if len(e.Faults) == 1 {
		return e.Faults[0].String()
	}
	mistake := func(f Fault) Fault {
		if len(e.Faults) > maxFaultsShown { // too many to show each value
			f.Value = ""
		}
		return Fault{Field: tableIndex.ReplaceAllString(f.Field, ""), Value: f.Value, Want: f.Want}
	}
	var first []Fault
	counts := map[Fault]int{}
	for _, f := range e.Faults {
		key := mistake(f)
		if counts[key]++; counts[key] == 1 {
			first = append(first, f)
		}
	}
	text, omitted := fmt.Sprintf("%d settings are invalid", len(e.Faults)), len(e.Faults)
	for _, f := range first[:min(len(first), maxFaultsShown)] {
		text += "\n  " + f.String()
		n := counts[mistake(f)]
		if omitted -= n; n > 1 {
			text += fmt.Sprintf(" (%d times)", n)
		}
	}
	if omitted > 0 {
		text += fmt.Sprintf("\n  and %d more", omitted)
	}
	return text
}

// Validate reports all invalid settings at once, as an *Error that wraps a *ConfigError. It checks only c itself, not files
// or the addresses of this machine.
func (c *Config) Validate() error {
	c = new(c.withMultiaddrs())
	var v validator
	settings := settingsOf("", reflect.ValueOf(c).Elem())
	for _, s := range settings {
		v.declared(s)
	}
	v.node(&c.Node)
	v.network(&c.Network, c.Profile)
	v.require(c.Membership.BeatInterval%time.Millisecond == 0, "membership.beat_interval", c.Membership.BeatInterval.String(),
		"must be a whole number of milliseconds")
	v.require(strconv.IntSize == 64 || c.State.MaxMemory <= 1024, "state.max_memory", strconv.Itoa(c.State.MaxMemory),
		"must be at most 1024 MiB on a 32-bit system")
	v.consensus(&c.Consensus, c.Network.Topics)
	v.programs(c.Work.Programs)
	v.api(&c.API)
	v.catalogListeners(c)
	v.require(c.Metrics.Listen == "" || namesPort(c.Metrics.Listen) && c.API.Listen != "off", "metrics.listen", strconv.Quote(c.Metrics.Listen),
		"must be HOST:PORT with a port from 1 to 65535, and requires api.listen not to be off")
	v.handlers(c)
	v.services(c)
	position := func(f Fault) int {
		key, _, _ := strings.Cut(f.Field, "[")
		return slices.IndexFunc(settings, func(s setting) bool { return s.key == key })
	}
	slices.SortStableFunc(v.faults, func(a, b Fault) int { return position(a) - position(b) })
	return v.err()
}

type validator struct{ faults []Fault }

func (v *validator) require(ok bool, field, value, want string) {
	if !ok {
		v.faults = append(v.faults, Fault{Field: field, Value: value, Want: want})
	}
}

// err returns nil if there are no faults. A single invalid bootstrap address keeps its own code and hint, which are more
// specific than bad-config.
func (v *validator) err() error {
	if len(v.faults) == 0 {
		return nil
	}
	cause := &ConfigError{Faults: v.faults}
	if addr := (*bootstrap.AddrError)(nil); len(v.faults) == 1 && errors.As(v.faults[0].Err, &addr) {
		return NewError(addr.Slug, errors.Join(cause, addr), input.Clip(addr.Detail, 2*maxFaultText), input.Clip(addr.Hint, 2*maxFaultText))
	}
	return NewError(CodeBadConfig, cause, cause.Error(), "")
}

func (v *validator) node(c *NodeConfig) {
	v.require(len(c.Name) <= maxNodeName && description.Printable(c.Name), "node.name", strconv.Quote(c.Name),
		fmt.Sprintf("must be at most %d bytes of printable text without spaces", maxNodeName))
	for _, f := range description.TagFaults(c.Tags) {
		v.require(false, "node.tags", f.Value, f.Want)
	}
	v.require(c.IdentityFile != "", "node.identity_file", `""`, "must be a path")
}

func (v *validator) network(c *NetworkConfig, profile string) {
	const nameRange = "must be 1 to 32 characters of a-z, 0-9 and -"
	v.require(wire.CheckName("", c.Name) == nil, "network.name", strconv.Quote(c.Name), nameRange)

	for _, s := range c.Listen {
		if why := listenFault(s, profile); why != "" {
			v.require(false, "network.listen", strconv.Quote(s), why)
		}
	}
	v.announce(c)
	v.link(c)
	v.secrets(c)
	v.browsers(c)
	v.servers("network.static_relays", c.StaticRelays, maxStaticRelays)
	v.servers("network.rendezvous", c.Rendezvous, maxRendezvous)
	seeds, _ := bootstrap.Dialable(c.Bootstrap)
	for _, s := range seeds {
		if _, err := bootstrap.ParseSeed(s); err != nil {
			v.faults = append(v.faults, Fault{Field: "network.bootstrap", Value: quoteAddr(s, err), Want: err.Error(), Err: err})
		}
	}
	for i, topic := range c.Topics {
		v.require(wire.CheckName("", topic) == nil, "network.topics", strconv.Quote(topic), nameRange)
		v.require(topic != wire.Members, "network.topics", strconv.Quote(topic), "every node joins this topic automatically: remove it")
		v.require(!slices.Contains(c.Topics[:i], topic), "network.topics", strconv.Quote(topic), "is listed twice")
	}
	v.require(!c.MDNS || profile != ProfileLocal, "network.mdns", "true", "must be false in profile local: no traffic may leave the machine")
	v.require(!c.UPnP || profile != ProfileLocal, "network.upnp", "true", "must be false in profile local: no traffic may leave the machine")
	v.relay(c, profile)
	v.require(c.LowPeers <= c.MaxPeers || c.MaxPeers < 1, "network.low_peers", strconv.Itoa(c.LowPeers), fmt.Sprintf("must not be above network.max_peers (%d)", c.MaxPeers))
}

// quoteAddr quotes an address for which the parser has returned err, without a secret or a passphrase at its end.
func quoteAddr(addr string, err error) string {
	if e, ok := errors.AsType[*bootstrap.AddrError](err); ok {
		addr = e.Addr
	}
	plain, _ := bootstrap.CutSecret(addr)
	return strconv.Quote(plain)
}

func (v *validator) announce(c *NetworkConfig) {
	v.require(hostaddr.Setting(c.Address).Valid(), "network.address", strconv.Quote(c.Address),
		"must be a unicast IP address without a port, an interface such as eth1, or an IP prefix such as 10.8.0.0/24")
	for _, s := range c.NoAnnounce {
		_, err := netip.ParsePrefix(s)
		v.require(err == nil, "network.no_announce", strconv.Quote(s), "must be an IP prefix such as 10.0.0.0/8")
	}
	for _, list := range []struct {
		field string
		addrs []string
	}{{"network.announce", c.Announce}, {"network.announce_add", c.AnnounceAdd}} {
		for _, s := range list.addrs {
			why := announceFault(s)
			if why == "" && within(prefixes(c.NoAnnounce), multiaddr.StringCast(s)) {
				why = "is excluded by network.no_announce"
			}
			v.require(why == "", list.field, strconv.Quote(s), why)
		}
	}
}

func (v *validator) relay(c *NetworkConfig, profile string) {
	const local = "must be false in profile local: no traffic may leave the machine"
	v.require(c.Relay == RelayOff || profile != ProfileLocal, "network.relay", strconv.Quote(c.Relay), "must be off in profile local: no traffic may leave the machine")
	v.require(!c.RelayService || profile != ProfileLocal, "network.relay_service", "true", local)
	v.require(len(c.StaticRelays) == 0 || c.Relay != RelayOff, "network.static_relays", fmt.Sprintf("%q", c.StaticRelays),
		"must be empty when network.relay is off, as in profile local")
	v.require(!c.HolePunching || profile != ProfileLocal, "network.hole_punching", "true", local)
	v.require(!c.RelayService || c.Relay != RelayOnly, "network.relay_service", "true", "must be false when network.relay is only: a relay must be directly reachable")
}

// peers checks that ids are the peer ids of nodes.
func (v *validator) peers(field string, ids []string) {
	for _, s := range ids {
		id, err := peer.Decode(s)
		if err == nil {
			_, err = id.ExtractPublicKey()
		}
		v.require(err == nil, field, strconv.Quote(s), "must be a node's peer id: 12D3KooW followed by 44 characters")
	}
}

func (v *validator) api(c *APIConfig) {
	path, unix := strings.CutPrefix(c.Listen, "unix:")
	encrypted := strings.HasPrefix(c.Listen, "https://")
	tcp := encrypted || strings.HasPrefix(c.Listen, "tcp://")
	v.require(unix || tcp || c.Listen == "off", "api.listen", strconv.Quote(c.Listen),
		"must be unix:, unix:PATH, tcp://127.0.0.1:PORT, https://HOST:PORT or off")
	_, hostport, _ := strings.Cut(c.Listen, "://")
	v.require(!tcp || namesPort(strings.TrimSuffix(hostport, "/")), "api.listen", strconv.Quote(c.Listen),
		"must name a port from 1 to 65535: commands could not find a randomly assigned port")
	noGroup := c.GroupSocket == "" && c.Group == ""
	validSocket := filepath.IsAbs(c.GroupSocket) && len(c.GroupSocket) <= locate.MaxSocketPath
	v.require(noGroup || validSocket, "api.group_socket", strconv.Quote(c.GroupSocket),
		fmt.Sprintf("the group's socket needs an absolute path of at most %d bytes, such as /run/p2pnode/app.sock",
			locate.MaxSocketPath))
	v.require(c.GroupSocket == "" || c.Listen != "off", "api.group_socket", strconv.Quote(c.GroupSocket), "must be empty when api.listen is off")
	v.require(slices.Contains([]string{"", "none", "read", "write"}, c.GroupScope), "api.group_scope", strconv.Quote(c.GroupScope), "must be read, write or none")
	v.require(!encrypted || c.TLSCert != "" && c.TLSKey != "", "api.tls_cert", strconv.Quote(c.TLSCert), "must be set together with api.tls_key when api.listen is https")
	v.require(!unix || len(path) <= locate.MaxSocketPath, "api.listen", strconv.Quote(c.Listen),
		fmt.Sprintf("a socket path can be at most %d bytes, and this one has %d", locate.MaxSocketPath, len(path)))
}

// namesPort reports whether s is HOST:PORT with a fixed, non-zero port.
func namesPort(s string) bool {
	_, port, err := net.SplitHostPort(s)
	n, notPort := strconv.ParseUint(port, 10, 16)
	return err == nil && notPort == nil && n > 0
}

// listenFault returns the reason why s is not a valid listen address, or "" if it is valid.
func listenFault(s, profile string) string {
	m, err := multiaddr.NewMultiaddr(s)
	if err != nil {
		return "must be a multiaddr such as /ip4/0.0.0.0/tcp/4747"
	}
	ip, err := manet.ToIP(m)
	switch {
	case err != nil || !addrs.Listenable(m[1:]):
		return "must be /ip4/IP or /ip6/IP with /tcp/PORT or /udp/PORT/quic-v1; " + browserForms
	case profile == ProfileLocal && !ip.IsLoopback():
		return "must be a loopback address in profile local: no traffic may leave the machine"
	}
	return ""
}

// announceFault returns the reason why s cannot be advertised, or "" if it can.
func announceFault(s string) string {
	m, err := multiaddr.NewMultiaddr(s)
	if err != nil {
		return "must be a multiaddr such as /ip4/203.0.113.7/udp/4747/quic-v1"
	}
	names := []int{multiaddr.P_IP4, multiaddr.P_IP6, multiaddr.P_DNS, multiaddr.P_DNS4, multiaddr.P_DNS6}
	if !slices.Contains(names, m[0].Protocol().Code) || !addrs.Listenable(m[1:]) {
		return "must be an IP or DNS name with /tcp/PORT or /udp/PORT/quic-v1, and without /p2p/ or /certhash/; " + browserForms
	}
	if m[1].Value() == "0" {
		return "port 0 can't be dialled"
	}
	// libp2p does not dial IPv6 link-local addresses. Package bootstrap applies the same rule.
	if ip, ok := addrs.IP(m); ok && (ip.IsUnspecified() || ip.IsMulticast() || ip.Is6() && ip.IsLinkLocalUnicast()) {
		return "can't be dialled: give the address at which peers reach this node"
	}
	return ""
}
