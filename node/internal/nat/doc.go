// Package nat implements NAT traversal for a libp2p host. It determines whether peers can reach the host, keeps relay
// reservations while they cannot, upgrades relayed connections by hole punching, and requests port mappings from the
// gateway.
package nat
