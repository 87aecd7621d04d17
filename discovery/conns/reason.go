// This file names the reasons for a connection.

package conns

import "strings"

// Reason is a set of reasons to be connected to a peer. The zero value is empty.
type Reason uint32

// The reasons that a component can give.
const (
	Bootstrap  Reason = 1 << iota // the configuration names the peer
	Neighbour                     // discovery has chosen it
	Beats                         // it exchanges beats with this node
	Partner                       // it holds a topic that few members have
	Shortcut                      // it shortens the push trees
	Source                        // a follower or reader gets its state from it
	Sync                          // it has state or digests that this node needs
	Voter                         // both ends are voters
	Request                       // a query, a call to a voter or an application's stream uses it
	Relay                         // it relays for this node
	Rendezvous                    // it is a server of the standard DHT
	Lookup                        // a lookup in the network's DHT has led to it
	Reader                        // it reads the published topics
	Subscriber                    // it is admitted, but only listens
	Invite                        // this host redeems an invite there
	Command                       // an operator has asked for it, as with ping or netcheck
)

// The origins of connections that no component has asked for.
const (
	Inbound Reason = Command << (1 + iota) // the peer has dialled this host
	Other                                  // the application, or libp2p itself, has dialled the peer
)

// Outbound includes all reasons for which this host dials.
const Outbound = ^Inbound

var reasonNames = []string{
	"bootstrap", "neighbour", "beats", "partner", "shortcut", "source", "sync", "voter", "request", "relay", "rendezvous", "lookup",
	"reader", "subscriber", "invite", "command", "inbound", "other",
}

// Has reports whether r includes any of the reasons in some.
func (r Reason) Has(some Reason) bool { return r&some != 0 }

// Names returns the names of the reasons in r, in the order of their declaration.
func (r Reason) Names() (names []string) {
	for i, name := range reasonNames {
		if r.Has(1 << i) {
			names = append(names, name)
		}
	}
	return names
}

// String joins the names with commas.
func (r Reason) String() string { return strings.Join(r.Names(), ",") }

func union(reasons []Reason) (all Reason) {
	for _, r := range reasons {
		all |= r
	}
	return all
}
