// This file holds the setting network.address.

package hostaddr

import (
	"net/netip"
	"regexp"
	"strings"
)

// Setting is an IP address, an IP prefix, the name of an interface, or "" for an automatic choice.
type Setting string

// deviceName excludes mistyped addresses and host names, but allows a VLAN such as eth0.7 and the names of Windows.
var deviceName = regexp.MustCompile(`^\pL[^:/,.]*(\.\d+)*$`)

// Valid reports whether s has one of the permitted forms.
func (s Setting) Valid() bool {
	if ip, err := netip.ParseAddr(string(s)); err == nil {
		return ip.Zone() == "" && (ip.IsGlobalUnicast() || ip.IsLoopback())
	}
	if strings.Contains(string(s), "/") {
		_, err := netip.ParsePrefix(string(s))
		return err == nil
	}
	return s == "" || deviceName.MatchString(string(s))
}

// selects returns the addresses that s permits. An IP address need not be the machine's own, as behind a 1:1 NAT.
func (s Setting) selects(v view) (ips []netip.Addr) {
	if ip, err := netip.ParseAddr(string(s)); err == nil {
		return []netip.Addr{ip.Unmap()}
	}
	prefix, _ := netip.ParsePrefix(string(s)) // an invalid one contains nothing
	for _, l := range v.locals {
		if l.device == string(s) || prefix.Contains(l.Addr()) {
			ips = append(ips, l.Addr())
		}
	}
	return ips
}
