// This file gives a node its secrets, and keeps them across restarts.
//
// A settled node stores them twice. The file outlasts a lost store, so that the members take the node back. The record in the store
// outlasts a lost file, so that the node cannot carry its keys into another network.

package gate

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
)

// secretRecord names the local record of a store that has the secrets.
const secretRecord = "secret"

// maxChanges bounds how often one process stores its secrets and passes them on. Any peer of an open network can offer ever smaller
// ones. Guess.
const maxChanges = 64

// Records are the local records of a store.
type Records interface {
	Local(name string) ([]byte, error)
	SetLocal(name string, value []byte) error
}

// savedSecrets is what the two copies hold.
type savedSecrets struct {
	mu           sync.Mutex
	file, record []byte
}

// AddSecret gives a new node the secret of the network to join, which an address has. text is as for ParseSecret. A private network
// ignores it. If the node belongs to another network, the error is ErrOtherNetwork.
func (g *Gate) AddSecret(text string) error {
	s, err := ParseSecret(text)
	switch {
	case err != nil, g.Private():
		return err
	case g.Linked() && g.link.isOf(s):
		return errReadsByLink
	case g.Linked():
		return ErrOtherNetwork
	}
	return g.secrets.give(s)
}

// Secrets returns those with which a peer can join through this node, the one to print first. A private network and a reader have none.
func (g *Gate) Secrets() []Secret {
	if g.Private() || g.Linked() {
		return nil
	}
	return g.secrets.accepted()
}

// HasSecret reports whether this node has settled in a network, or was given a secret. It then takes none from a grant.
func (g *Gate) HasSecret() bool { return len(g.secrets.toProve()) > 0 }

// IgnoresSecret reports whether this node's network has never had the configured secret. The user may think that the old one has
// ended, so the node then admits by it only the peers that it knows.
func (g *Gate) IgnoresSecret() bool { return !g.Private() && len(g.secrets.listener().unknown) > 0 }

// IsSecret reports whether s admits a peer.
func (g *Gate) IsSecret(s Secret) bool { return slices.Contains(g.Secrets(), s) }

// SecretNames returns a public name for each secret that this node shares, the first of them first.
func (g *Gate) SecretNames() (names []string) {
	settled, _ := g.secrets.stored()
	for _, s := range settled.shared {
		names = append(names, s.Name())
	}
	return names
}

// WasOpen reports whether the present secret has been given to anyone who asked, by this node or another member.
func (g *Gate) WasOpen() bool {
	settled, _ := g.secrets.stored()
	return settled.wasOpen && len(settled.shared) > 0 && !g.Private()
}

// NoteOpen makes WasOpen true until the secret changes.
func (g *Gate) NoteOpen() {
	if g.secrets.noteOpen() {
		g.spawn(func(context.Context) { _ = g.saveSecrets(g.attached.Load()) }) // it has been logged
	}
}

// NeedsSecret reports whether a new peer that dials this node at addr must prove a secret.
func (g *Gate) NeedsSecret(addr multiaddr.Multiaddr) bool {
	return !g.Private() && !g.Linked() && !g.attached.Load().Open && !g.IsLocal(addr)
}

// loadSecrets gives the keyring the stored, the configured and the host's own secret.
func (g *Gate) loadSecrets(a *attachment) error {
	followsLink := a.Follower && g.link != nil // its store may have the secret of an older link
	if !followsLink && (a.SecretFile != "" || a.Records != nil) {
		stored := g.readSettlement(a)
		if g.Private() && !stored.change.isPrivate() {
			return nil
		}
		g.secrets.restore(stored)
		g.noteAuthority(stored.change)
		_ = g.saveSecrets(a) // one copy may be missing
	}
	if g.Private() {
		return nil
	}
	if a.Secret != "" {
		s, err := ParseSecret(a.Secret)
		if err != nil {
			return err
		}
		g.secrets.configure(s)
	}
	if g.IgnoresSecret() {
		a.Log.Warn("the configured secret is ignored, and no new peer is admitted: "+ErrOtherNetwork.Error(), "hint", IgnoredSecretHint)
	}
	if err := g.chooseRole(); err != nil {
		return err
	}
	key := a.Host.Peerstore().PrivKey(a.Host.ID())
	if a.Follower || g.Linked() || key == nil {
		return nil
	}
	own, err := deriveSecret(key, a.Network)
	g.secrets.setOwn(own)
	return err
}

// MoveHint tells a user how a node gets into another network.
const MoveHint = "to move this node to another network, stop it and run 'p2pnode access leave'"

// IgnoredSecretHint is the advice for a node of which IgnoresSecret is true.
const IgnoredSecretHint = "to give the network this secret, run 'p2pnode access new-secret @FILE' on any member; " +
	"otherwise correct the setting; " + MoveHint

// StoredAuthority returns the authority that a stopped node has from a change, or "". records may be nil.
func StoredAuthority(secretFile string, records Records) peer.ID {
	a := &attachment{Attachment: Attachment{SecretFile: secretFile, Records: records, Log: slog.New(slog.DiscardHandler)}}
	if c := new(Gate).readSettlement(a).change; c != nil {
		return c.Authority
	}
	return ""
}

// Forget makes a stopped node new again. It gets a random secret of its own, because its former network may have the derived one.
func Forget(secretFile string, records Records) error {
	var fresh Secret
	rand.Read(fresh[:])
	if err := records.SetLocal(secretRecord, nil); err != nil {
		return err
	}
	return atomicfile.Write(secretFile, settlement{fresh: []Secret{fresh}}.encode())
}

// readSettlement combines the two copies.
func (g *Gate) readSettlement(a *attachment) settlement {
	saved := &g.saved
	saved.mu.Lock()
	defer saved.mu.Unlock()
	var fileErr, recordErr error
	if saved.file, fileErr = os.ReadFile(a.SecretFile); errors.Is(fileErr, fs.ErrNotExist) {
		fileErr = nil
	}
	if a.Records != nil {
		saved.record, recordErr = a.Records.Local(secretRecord)
	}
	inFile, fileDamage := decodeSettlement(saved.file)
	inStore, recordDamage := decodeSettlement(saved.record)
	if err := errors.Join(fileErr, recordErr, fileDamage, recordDamage); err != nil {
		a.Log.Warn("cannot read a copy of the network's secret", "file", a.SecretFile, "error", err)
	}
	isInStore := func(s Secret) bool { return slices.Contains(inStore.shared, s) }
	switch {
	case len(inStore.shared) == 0:
		return inFile
	case len(inFile.shared) == 0, inStore.change.retires(inFile.shared...):
		return inStore
	case inFile.change == nil && inStore.change != nil && slices.ContainsFunc(inFile.shared, isInStore):
		return inStore // the change in the file is damaged
	case slices.ContainsFunc(inFile.shared, isInStore), inFile.change.retires(inStore.shared...):
		return inFile // it is written first, so the store may be older
	}
	a.Log.Warn("the secret in this file is ignored, because the store belongs to another network", "file", a.SecretFile, "hint", MoveHint)
	saved.file = inStore.encode() // so that the file stays until the secrets change
	return inStore
}

// saveSecrets writes the copies that are out of date. The next exchange retries a failure.
func (g *Gate) saveSecrets(a *attachment) (failure error) {
	saved := &g.saved
	saved.mu.Lock()
	defer saved.mu.Unlock()
	s, changes := g.secrets.stored()
	if !a.holdsState || len(s.shared) == 0 || changes > maxChanges {
		return nil
	}
	text := s.encode()
	save := func(held *[]byte, write func() error) {
		if bytes.Equal(*held, text) {
			return
		}
		if err := write(); err != nil {
			a.logLimited("cannot store the network's secret", "error", err)
			failure = err
			return
		}
		*held = text
	}
	if a.SecretFile != "" {
		save(&saved.file, func() error { return atomicfile.Write(a.SecretFile, text) })
	}
	if a.Records != nil {
		save(&saved.record, func() error { return a.Records.SetLocal(secretRecord, text) })
	}
	return failure
}
