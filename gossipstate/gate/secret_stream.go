// This file holds the secret stream, on which a peer proves the network's secret and learns it.
//
// The request has the opener's proofs. The answer has the secrets themselves, and is sent only to an admitted peer. An answer with
// a secret that the opener knows is therefore the other side's proof, and one stream can admit both.

package gate

import (
	"context"
	"crypto/hmac"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"
)

// SecretProtocol returns the protocol ID of a network's secret stream.
func SecretProtocol(network string) protocol.ID {
	return protocol.ID(namePrefix + network + "/secret/1.0.0")
}

// AddSecret makes this node prove and accept one more secret. text is as for ParseSecret. A private network ignores it.
func (g *Gate) AddSecret(text string) error {
	s, err := ParseSecret(text)
	if err == nil {
		g.secrets.give(s)
	}
	return err
}

// Secrets returns those with which a peer can join through this node, the one to print first. A private network has none.
func (g *Gate) Secrets() []Secret {
	if g.Private() {
		return nil
	}
	if shared := g.secrets.ofNetwork(); len(shared) > 0 {
		return shared
	}
	all := g.secrets.all()
	return all[:min(len(all), 1)]
}

// NeedsSecret reports whether a new peer that dials this node at addr must prove a secret.
func (g *Gate) NeedsSecret(addr multiaddr.Multiaddr) bool {
	return !g.Private() && !g.attached.Load().Open && !g.IsLocal(addr)
}

// loadSecrets gives the keyring the configured, the stored and the host's own secret.
func (g *Gate) loadSecrets(a *attachment) error {
	if a.Secret != "" {
		s, err := ParseSecret(a.Secret)
		if err != nil {
			return err
		}
		g.secrets.give(s)
		g.unsaved.Store(g.secrets.share(s) && a.SecretFile != "")
	}
	if a.SecretFile != "" {
		if err := g.secrets.load(a.SecretFile); err != nil {
			a.Log.Warn("cannot read the network's secret; a member will send it again", "file", a.SecretFile, "error", err)
		}
	}
	key := a.Host.Peerstore().PrivKey(a.Host.ID())
	if a.Follower || key == nil {
		return nil
	}
	own, err := deriveSecret(key, a.Network)
	g.secrets.setOwn(own)
	return err
}

// shareSecrets records secrets as those of the network.
func (g *Gate) shareSecrets(a *attachment, secrets ...Secret) {
	if !g.secrets.share(secrets...) || a.SecretFile == "" {
		return
	}
	g.unsaved.Store(true)
	g.saveSecrets(a)
}

// saveSecrets writes the secrets if they have changed. The next exchange retries a failure.
func (g *Gate) saveSecrets(a *attachment) {
	if !a.holdsState || !g.unsaved.Swap(false) {
		return
	}
	if err := g.secrets.save(a.SecretFile); err != nil {
		g.unsaved.Store(true)
		a.logLimited("cannot store the network's secret", "error", err)
	}
}

// exchangeSecrets runs the opener's side on c.
func (g *Gate) exchangeSecrets(ctx context.Context, a *attachment, c network.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	p, known := c.RemotePeer(), g.secrets.all()
	var proofs []proof
	for _, s := range g.secrets.toProve() {
		proofs = append(proofs, s.prove(a.Network, a.Host.ID(), p))
	}
	answer, err := askSecrets(ctx, c, SecretProtocol(a.Network), proofs)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(answer, func(s Secret) bool { return slices.ContainsFunc(known, s.equal) }) {
		g.note(p, func(e *Evidence) { e.Proved = true })
	}
	// A refused peer must not be able to plant a secret, and then prove it.
	if a.holdsState && len(answer) > 0 && g.admitsWithin(ctx, c, secretGrace) {
		g.note(p, func(e *Evidence) { e.Proved = true })
		g.shareSecrets(a, answer...)
	}
	g.saveSecrets(a)
	return nil
}

// askSecrets sends the proofs together with the protocol's name, so that they arrive before the peer has finished identify.
func askSecrets(ctx context.Context, c network.Conn, id protocol.ID, proofs []proof) ([]Secret, error) {
	s, err := c.NewStream(network.WithAllowLimitedConn(ctx, "gate"))
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer resetWith(ctx, s)()
	if err := s.SetProtocol(id); err != nil {
		return nil, err
	}
	lazy := multistream.NewMSSelect(s, id)
	if err := writeList(lazy, proofs); err != nil {
		return nil, err
	}
	return readList[Secret](lazy)
}

// serveSecrets handles the secret stream, which any peer may open.
func (g *Gate) serveSecrets(s network.Stream) {
	a, c := g.attached.Load(), s.Conn()
	_ = s.SetDeadline(time.Now().Add(exchangeTimeout)) // the connection of a peer that stalls is closed in any case
	if !g.countRequest(c) {
		_ = s.Reset()
		return
	}
	proofs, err := readList[proof](s)
	if err != nil {
		_ = s.Reset()
		return
	}
	proven := g.provenSecrets(a, c.RemotePeer(), proofs)
	if len(proven) > 0 {
		g.note(c.RemotePeer(), func(e *Evidence) { e.Proved = true })
	}
	if !g.admitsWithin(context.Background(), c, secretGrace) {
		a.Replica.CountAccess("refused")
		g.refuseStream(s)
		return
	}
	g.shareSecrets(a, proven...)
	// If neither side has a secret, the dialled one supplies its own. So a newcomer never adds one to a network.
	if len(proofs)+len(g.secrets.ofNetwork()) == 0 && c.Stat().Direction == network.DirInbound {
		g.shareSecrets(a, g.Secrets()...)
	}
	answer := withMissing(g.secrets.ofNetwork(), proven[:min(len(proven), 1)]...)
	if writeList(s, answer) != nil {
		_ = s.Reset()
		return
	}
	_ = s.Close()
}

// provenSecrets returns those of this node's secrets for which p has sent a proof.
func (g *Gate) provenSecrets(a *attachment, p peer.ID, proofs []proof) []Secret {
	return slices.DeleteFunc(g.secrets.all(), func(s Secret) bool {
		want := s.prove(a.Network, p, a.Host.ID())
		return !slices.ContainsFunc(proofs, func(got proof) bool { return hmac.Equal(got[:], want[:]) })
	})
}

// writeList writes one byte with the number of items, and then the items.
func writeList[T proof | Secret](w io.Writer, items []T) error {
	frame, err := binary.Append([]byte{byte(len(items))}, binary.BigEndian, items)
	if err == nil {
		_, err = w.Write(frame)
	}
	return err
}

func readList[T proof | Secret](r io.Reader) ([]T, error) {
	var count [1]byte
	if _, err := io.ReadFull(r, count[:]); err != nil {
		return nil, err
	}
	if count[0] > maxSecrets {
		return nil, fmt.Errorf("a list of %d secrets or proofs, but the limit is %d", count[0], maxSecrets)
	}
	items := make([]T, count[0])
	return items, binary.Read(r, binary.BigEndian, items)
}
