// This file checks the settings of the DNS and Consul listeners, and opens the former. Package api serves the latter.

package node

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/internal/nameserver"
)

// PrefixList is key prefixes with commas between them, and a list in config.toml. Unlike a slice, it keeps its section comparable.
type PrefixList string

// Items returns the prefixes.
func (l PrefixList) Items() []string {
	return strings.FieldsFunc(string(l), func(r rune) bool { return r == ',' })
}

// maxDomain leaves room in a DNS name for a tag and a service name of 63 bytes each.
const maxDomain = 100

// isDomain reports whether s is a host name with an optional final dot.
func isDomain(s string) bool {
	labels := strings.Split(strings.TrimSuffix(s, "."), ".")
	return len(s) <= maxDomain && !slices.ContainsFunc(labels, func(label string) bool { return !isLabel(label) })
}

func isLabel(s string) bool {
	return len(s) >= 1 && len(s) <= 63 && strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == ""
}

// catalogListeners checks the sections dns and consul. They may be zero while they are unused.
func (v *validator) catalogListeners(c *Config) {
	v.require(c.DNS.Listen == "" || namesPort(c.DNS.Listen), "dns.listen", strconv.Quote(c.DNS.Listen),
		"must be HOST:PORT with a port from 1 to 65535, such as 127.0.0.1:8600")
	v.require(c.DNS == DNSConfig{} || isDomain(c.DNS.Domain), "dns.domain", strconv.Quote(c.DNS.Domain),
		fmt.Sprintf("must be a domain name of at most %d characters, such as p2p or consul", maxDomain))
	v.require(c.DNS.TTL%time.Second == 0, "dns.ttl", c.DNS.TTL.String(), "must be a whole number of seconds")

	if listen := c.Consul.Listen; listen != "" {
		address, encrypted := strings.CutPrefix(listen, "https://")
		v.require(namesPort(strings.TrimPrefix(address, "http://")), "consul.listen", strconv.Quote(listen),
			"must be HOST:PORT or https://HOST:PORT with a port from 1 to 65535, such as 127.0.0.1:8500")
		v.require(c.API.Listen != "off", "consul.listen", strconv.Quote(listen), "must be empty when api.listen is off")
		v.require(!encrypted || c.API.TLSCert != "" && c.API.TLSKey != "", "consul.listen", strconv.Quote(listen),
			"https requires api.tls_cert and api.tls_key")
	}
	for _, prefix := range c.Consul.KV.Items() {
		v.require(!strings.Contains(prefix, "*"), "consul.kv", strconv.Quote(prefix), `must be a prefix such as "app/", or "/" for all keys`)
	}
	dc := c.Consul.Datacenter
	v.require(c.Consul == ConsulConfig{} || isLabel(dc) && !nameserver.Reserved(dc), "consul.datacenter", strconv.Quote(dc),
		"must be 1 to 63 letters, digits, - and _, and not service, node, addr or ns")
}

func (c *Config) servesCatalog() bool { return c.DNS.Listen != "" || c.Consul.Listen != "" }

func (n *Node) makeNameserver() (err error) {
	if c := n.cfg.DNS; c.Listen != "" {
		n.nameserver, err = nameserver.Listen(nameserver.Config{
			Listen: c.Listen, Domain: c.Domain, Datacenter: n.cfg.Consul.Datacenter, TTL: c.TTL, Catalog: n.Services().Catalog,
		})
	}
	return err
}
