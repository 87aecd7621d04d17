// Package admission keeps a node in its private network: it remembers the authorities, issues and redeems invites, and retires
// ephemeral members.
package admission

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/storage"
)

// File is the name of the file in the data directory that holds a Record.
const File = "network.json"

const (
	defaultNetwork = "main"
	maxTokenFile   = 64 << 10
	leaveHint      = "to move this node to another network, run 'p2pnode access leave' first"
)

// Record is what a node remembers of its private network.
type Record struct {
	Name        string   `json:"network"`
	Authorities []string `json:"authorities"`       // none in an open network
	Invite      string   `json:"invite,omitempty"`  // the ID of the latest invite that the node was started with
	Joining     bool     `json:"joining,omitempty"` // no invite has admitted it yet, so another may replace the record
	NodeName    string   `json:"name,omitempty"`    // the name that the invite gives this node
	Relays      []string `json:"relays,omitempty"`  // the static relays in the latest invite
}

// Settings are the parts of the configuration that choose the network.
type Settings struct {
	Dir         string // "" for a node in memory
	Name        string
	Authorities []string
	Private     bool
	Invite      string       // a token, @FILE or ""
	Link        *invite.Link // already applied to Name and Authorities; may be nil
	Store       *store.Store // nil if it is not open
}

// Network is the network that a node runs in.
type Network struct {
	Record
	Token *invite.Token // nil without an invite

	link    *invite.Link // nil without a link
	dir     string
	store   *store.Store // may be nil
	facts   storeFacts
	stored  Record
	renewed bool // a node that had joined was started with another invite
}

// Remembers reports whether dir is the data directory of a node in a private network.
func Remembers(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, File))
	return dir != "" && err == nil
}

// Resolve chooses the network of the node self, and writes nothing. The authorities are the configured ones, or else the remembered
// ones, or else those of the invite, or else with Private the node itself.
func Resolve(s Settings, self peer.ID) (n Network, err error) {
	n.dir, n.link, n.store = s.Dir, s.Link, s.Store
	if n.facts, err = readFacts(s.Store, self); err != nil {
		return n, err
	}
	if n.stored, err = readRecord(s.Dir); err != nil && len(s.Authorities) == 0 {
		return n, feature.NewError("bad-config", err, fmt.Sprintf("cannot read this node's authorities from %s: %v", filepath.Join(s.Dir, File), err),
			"start it once with --authority and --network as on the other nodes")
	}
	n.Record = n.stored
	if s.Link != nil && len(n.Authorities) > 0 {
		if err := n.followLink(&s, self); err != nil {
			return n, err
		}
	}
	joined := len(n.Authorities) > 0 && !n.Joining
	if n.Token, err = readToken(s.Invite); err != nil && (!joined || !errors.Is(err, fs.ErrNotExist)) { // a used token's file may be deleted
		return n, err
	}
	switch t := n.Token; {
	case t != nil && !joined:
		n.Record = Record{Name: t.Network, Authorities: texts(t.Authorities), Invite: invite.ID(t.Key()), Joining: true, NodeName: t.Name}
	case t != nil && n.Invite != invite.ID(t.Key()):
		if t.Network != n.Name || !overlap(texts(t.Authorities), slices.Concat(n.Authorities, s.Authorities)) {
			return n, n.refuse("invite", "if the authority was replaced, name the new one with --authority")
		}
		n.Invite, n.NodeName, n.renewed = invite.ID(t.Key()), cmp.Or(t.Name, n.NodeName), true
	case t == nil && s.Private && len(n.Authorities) == 0:
		n.Authorities = []string{self.String()}
	}
	if n.Token != nil {
		n.Relays = addrs.WithIDs(n.Token.Relays)
	}
	if s.Name != defaultNetwork && s.Name != n.Name {
		if n.Name != "" && (n.Token != nil || len(s.Authorities) == 0) {
			return n, feature.NewError("bad-config", nil, fmt.Sprintf("network.name is %q, but this node or its invite belongs to the private network %q", s.Name, n.Name),
				"remove the setting; "+leaveHint)
		}
		n.Name = s.Name
	}
	if n.Name = cmp.Or(n.Name, s.Name); len(s.Authorities) > 0 {
		n.Authorities = s.Authorities
	}
	return n, nil
}

// followLink applies the link of a node that remembers a private network. A reader takes any link. A member keeps its network,
// and a link cannot give it further authorities.
func (n *Network) followLink(s *Settings, self peer.ID) error {
	if !n.facts.isMember && !slices.Contains(n.Authorities, self.String()) {
		if !n.isNamedBy(s.Link) {
			n.Record = Record{}
		}
		return nil
	}
	if !n.isNamedBy(s.Link) {
		return n.refuse("link", "if the authority was replaced, remove the link and name the new one with --authority")
	}
	if slices.Equal(s.Authorities, texts(s.Link.Authorities)) {
		s.Authorities = nil
	}
	return nil
}

func (r *Record) isNamedBy(link *invite.Link) bool {
	return link.Network == r.Name && overlap(texts(link.Authorities), r.Authorities)
}

// refuse returns the error of a member whose invite or link leads to another network.
func (n *Network) refuse(setting, advice string) error {
	return feature.NewError("bad-config", nil,
		fmt.Sprintf("the %s is for another network, or other authorities, than this node belongs to; its state in %s is unchanged", setting, n.dir),
		leaveHint+", or choose another directory with --home; "+advice)
}

func readRecord(dir string) (r Record, err error) {
	found, err := storage.LoadChanges(dir, File, &r)
	if !found {
		return r, nil
	}
	if err == nil && len(r.Authorities) == 0 {
		err = errors.New("it names no authority")
	}
	for _, id := range r.Authorities {
		_, invalid := peer.Decode(id)
		err = cmp.Or(err, invalid)
	}
	if err = cmp.Or(err, wire.CheckName("network", r.Name)); err != nil {
		return Record{}, err
	}
	return r, nil
}

// readToken returns the token that the setting network.invite gives, or nil if it is empty.
func readToken(setting string) (*invite.Token, error) {
	if setting == "" {
		return nil, nil
	}
	if file, ok := strings.CutPrefix(setting, "@"); ok {
		if _, err := invite.Parse(file); err == nil { // the error about the file would quote the token
			return nil, feature.NewError("bad-invite", nil, "@ must be followed by a file name, not by the token", "remove the @")
		}
		text, err := input.ReadFile(file, maxTokenFile)
		if err != nil {
			return nil, feature.NewError("bad-invite", err, "cannot read the invite: "+err.Error(), "write the output of 'p2pnode access invite' to that file")
		}
		setting = string(text)
	}
	t, err := invite.Parse(setting)
	if err != nil {
		return nil, feature.NewError("bad-invite", err, err.Error(), "copy the whole line that 'p2pnode access invite' printed, or give its file as @FILE")
	}
	return &t, nil
}

// CheckSuccession fails if a member is about to take the place of its authorities without their list. It would drop all members and
// their keys.
func (n *Network) CheckSuccession(self peer.ID) error {
	old := n.stored
	if len(old.Authorities) == 0 || old.Joining || overlap(old.Authorities, n.Authorities) || !slices.Contains(n.Authorities, self.String()) {
		return nil
	}
	var copied, others bool
	err := n.store.Load(wire.Members, func(c store.Copy) error {
		if slices.ContainsFunc(c.Entries, func(e wire.Entry) bool { return strings.HasPrefix(e.Key, gossipstate.AccessPrefix) }) {
			copied, others = copied || slices.Contains(n.Authorities, replica.PeerOf(c.Owner).String()), true
		}
		return nil
	})
	if err != nil || copied || !others {
		return err
	}
	return feature.NewError("bad-config", nil, "this node is to replace the authority, but has not copied the access list",
		fmt.Sprintf("start it with --authority %s, and run 'p2pnode access grant %s --authority' there; --new-access-list drops all members instead", old.Authorities[0], self))
}

// Save remembers a private network, and a link.
func (n *Network) Save() error {
	if err := n.saveLink(); err != nil {
		return err
	}
	isPrivate := len(n.Authorities) > 0
	if reflect.DeepEqual(n.Record, n.stored) || (!isPrivate && len(n.stored.Authorities) == 0) {
		return nil
	}
	err := storage.StoreChanges(n.dir, File, n.Record, isPrivate)
	if err == nil {
		n.stored = n.Record
	}
	return err
}

func overlap[T comparable](a, b []T) bool {
	return slices.ContainsFunc(a, func(s T) bool { return slices.Contains(b, s) })
}

func texts(ids []peer.ID) (all []string) {
	for _, id := range ids {
		all = append(all, id.String())
	}
	return all
}
