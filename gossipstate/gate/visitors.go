// This file holds what a Gate knows about non-members: their rate, those that are joining by an invite, and those that it has refused.

package gate

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/x/rate"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/ownerid"
)

// All are guesses.
const (
	maxRefusedPeers = 64
	refusedFor      = time.Hour

	nonMemberRate  = 4 // connections per second on which this node makes requests of non-members
	nonMemberBurst = 32
	// One subnet (IPv4 /24, IPv6 /48) gets only part of that. A member whose grant has not arrived here yet looks like a non-member, and
	// other non-members must not be able to lock it out.
	subnetRate  = 1
	subnetBurst = 16
	// Beyond that rate, maxOverRate connections may wait for listGrace to present an invite or a proof. Further ones have
	// crowdGrace for a proof, which takes two round trips.
	maxOverRate = 64
	crowdGrace  = time.Second
)

// RefusedPeer is a peer that has tried to join, and that this node has not admitted.
type RefusedPeer struct {
	ID       peer.ID
	Addr     string // the multiaddr of its latest connection
	Last     time.Time
	Attempts int
	// OtherSecret means that it has the secret or a link of another network. A grant does not admit it.
	OtherSecret bool
	// Ended means that it has an address or a link from before the secret was changed.
	Ended bool
	// Former is set if the access list records it as revoked or retired.
	Former *gossipstate.FormerMember
}

func newNonMemberLimiter() *rate.Limiter {
	share := rate.Limit{RPS: subnetRate, Burst: subnetBurst}
	return &rate.Limiter{
		GlobalLimit: rate.Limit{RPS: nonMemberRate, Burst: nonMemberBurst},
		SubnetRateLimiter: rate.SubnetLimiter{
			IPv4SubnetLimits: []rate.SubnetLimit{{PrefixLength: 24, Limit: share}},
			IPv6SubnetLimits: []rate.SubnetLimit{{PrefixLength: 48, Limit: share}},
			GracePeriod:      time.Minute,
		},
	}
}

// ipOf returns the IP address with which addr begins, or the zero value if there is none.
func ipOf(addr multiaddr.Multiaddr) netip.Addr {
	raw, _ := manet.ToIP(addr)
	ip, _ := netip.AddrFromSlice(raw)
	return ip.Unmap()
}

// withinRate reports whether the non-member on c may be asked for its evidence. Beyond the rate, it must present an invite or a
// proof by itself, as many peers may at once.
func (g *Gate) withinRate(ctx context.Context, c network.Conn) bool {
	if g.nonMembers.Allow(ipOf(c.RemoteMultiaddr())) {
		return true
	}
	defer g.overRate.Add(-1)
	isCrowded := g.overRate.Add(1) > maxOverRate
	if g.Private() {
		return !isCrowded && len(g.List().Invites()) > 0 && g.awaitGrant(ctx, c, listGrace)
	}
	grace := listGrace
	if isCrowded {
		grace = crowdGrace
	}
	hasEvidence := func() bool { return g.Admits(c.RemotePeer()) || g.mayBeReader(c.RemotePeer()) }
	g.waitRunning(ctx, grace, func() bool { return hasEvidence() || c.IsClosed() })
	return hasEvidence()
}

// Invited keeps the connection of a non-member that has presented an invite open for up to 10 s from its start, so that an authority
// can admit it. If none does, the peer may connect again at once.
func (g *Gate) Invited(c network.Conn) {
	g.updateConn(c, func(v *connState) { v.invited, v.triesToJoin = true, true })
}

// awaitGrant waits until the peer on c is a member: for grace, or until ctx ends if it has presented an invite.
func (g *Gate) awaitGrant(ctx context.Context, c network.Conn, grace time.Duration) bool {
	return g.admitsWithin(ctx, c, grace) || g.conn(c).invited && g.admitsInTime(ctx, c.RemotePeer(), c.IsClosed)
}

// noteAttempt records that a non-member has asked for something that only members get.
func (g *Gate) noteAttempt(c network.Conn) {
	if !g.Admits(c.RemotePeer()) && !g.conn(c).triesToJoin {
		g.updateConn(c, func(v *connState) { v.triesToJoin = true })
	}
}

func (g *Gate) triesToJoin(c network.Conn) bool {
	v := g.conn(c)
	return v.triesToJoin || v.identity.servesState
}

// noteRefused records and logs that the peer on c was not admitted, if it has tried to join. Each connection counts once.
func (g *Gate) noteRefused(c network.Conn) {
	if !g.knowsMembers() || !g.triesToJoin(c) || g.Linked() || g.isFollowing() {
		return
	}
	if g.conn(c).visits {
		return
	}
	if g.mayTell(g.Change(), c.RemotePeer()) {
		return // it follows the change, or has made a rival one
	}
	if _, isRelay := g.relaySecrets.Load(c.RemotePeer()); isRelay {
		return // it takes this node for a member of its own network
	}
	var repeated bool
	if g.updateConn(c, func(v *connState) { repeated, v.refused = v.refused, true }); repeated {
		return
	}
	if a := g.attached.Load(); !g.Private() && g.isSought(c.RemotePeer()) { // this node's own secret may be the wrong one
		g.spawn(func(ctx context.Context) { a.Replica.SecretsDiffer(ctx, c.RemotePeer()) })
	}
	former := g.former(c.RemotePeer())
	g.attached.Load().logLimited("refused a peer that is not a member", "peer", c.RemotePeer(), "hint", g.advice(c, former))
	g.mu.Lock()
	defer g.mu.Unlock()
	p := RefusedPeer{ID: c.RemotePeer(), Addr: c.RemoteMultiaddr().String(), Last: time.Now(), Attempts: 1}
	p.OtherSecret, p.Ended, p.Former = g.peers[p.ID].hasOtherSecret, g.peers[p.ID].hasEnded, former
	if i := slices.IndexFunc(g.refused, func(old RefusedPeer) bool { return old.ID == p.ID }); i >= 0 {
		p.Attempts += g.refused[i].Attempts
		g.refused = slices.Delete(g.refused, i, i+1)
	}
	g.refused = slices.Insert(g.refused[:min(len(g.refused), maxRefusedPeers-1)], 0, p)
}

// OtherSecretHint is the advice for a RefusedPeer with OtherSecret.
const OtherSecretHint = "it has another secret; if it is yours, check its network.secret, " +
	"or run 'p2pnode access leave' there and give it an address from 'p2pnode id --addrs'"

// former returns what the access list records of p as a removed member, or nil.
func (g *Gate) former(p peer.ID) *gossipstate.FormerMember {
	owner, err := ownerid.Of(p)
	if err != nil {
		return nil
	}
	if f, ok := g.List().Former(owner); ok {
		return &f
	}
	return nil
}

// advice tells the operator how to admit the peer on c, or that it was removed.
func (g *Gate) advice(c network.Conn, former *gossipstate.FormerMember) string {
	grant := "p2pnode access grant " + c.RemotePeer().String()
	switch {
	case former != nil && former.Revoked:
		return former.String() + "; it stays out, and needs no action"
	case former != nil:
		return former.String() + "; stop it, or to admit it again, run on an authority: " + grant
	case g.record(c.RemotePeer()).hasEnded:
		return "its address or link has ended with a change of the secret; it stays out, and needs no action"
	case g.record(c.RemotePeer()).hasOtherSecret:
		return OtherSecretHint
	case !g.Private():
		return "to admit it, give it an address from 'p2pnode id --addrs', or run: " + grant
	case g.isUnguarded(c):
		return "it names no authority; to admit it, start it with an invite, or with --authority " +
			ownerid.Peer(g.Authorities()[0]).String() + " and then run on an authority: " + grant
	}
	return "to admit it, run on an authority: " + grant
}

// forgetRefusal removes a peer that may now join from the refused ones. The caller must hold mu.
func (g *Gate) forgetRefusal(p peer.ID) {
	g.refused = slices.DeleteFunc(g.refused, func(r RefusedPeer) bool { return r.ID == p })
}

// RefusedLately returns the peers that were refused in the last hour and are still not members, the latest first.
func (g *Gate) RefusedLately() []RefusedPeer {
	g.mu.Lock()
	all := slices.Clone(g.refused)
	g.mu.Unlock()
	return slices.DeleteFunc(all, func(p RefusedPeer) bool { return time.Since(p.Last) > refusedFor || g.Admits(p.ID) })
}
