// This file holds the rule of admission. It is pure.

package gate

// Evidence is what a node knows about one peer. An address is not among it: no test can tell a colleague's address from that of
// a load balancer, a carrier's NAT or a relay. Nor is a connection that a diagnostic, a DHT lookup or a relay has opened.
type Evidence struct {
	Private bool // the network has authorities

	// These count only in a private network.
	Listed  bool // the access list names the peer as a member
	Reads   bool // it has a reader's slot on this node
	Invited bool // it has presented an invite, which an authority has yet to accept

	// These count only in a network without authorities.
	Open       bool // this node lets anyone join
	Proved     bool // the peer has shown that it knows the network's secret
	Member     bool // this node holds the peer's signed description, or did so until it forgot the peer
	Granted    bool // a member has run 'access grant' for it
	Named      bool // the user has given its peer ID as a node to join
	Introduced bool // the user has dialled it without its peer ID, while this node had neither a network nor a secret
	Loopback   bool // this host listens only on loopback, and the peer is connected over loopback without a relay

	Server bool // this node uses the peer as a relay or DHT server
}

// Verdict is what a peer gets.
type Verdict int

// The verdicts.
const (
	Refused Verdict = iota // nothing; its connection is closed
	Visitor                // a connection, but no state
	Reader                 // the published topics
	Member                 // all state, and its own is accepted
)

// Decide returns the verdict on a peer. Each side of a connection decides for itself.
func Decide(e Evidence) Verdict {
	switch {
	case e.Private && e.Listed:
		return Member
	case e.Private && e.Reads:
		return Reader
	case e.Private && e.Invited:
		return Visitor
	case !e.Private && e.joinsWithoutAuthority():
		return Member
	case e.Server:
		return Visitor
	}
	return Refused
}

func (e Evidence) joinsWithoutAuthority() bool {
	isKnown := e.Proved || e.Member || e.Granted
	isChosen := e.Named || e.Introduced
	return e.Open || isKnown || isChosen || e.Loopback
}
