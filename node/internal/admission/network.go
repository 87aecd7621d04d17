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

// The files in the data directory that remember its network.
const (
	File     = "network.json"      // the Record of a private network
	NameFile = "network-name.json" // the name of any network
)

// ErrOtherName is the cause of a refusal if the settings name a network with another name than the directory's.
var ErrOtherName = errors.New("a network with another name")

const (
	defaultNetwork = "main"
	maxTokenFile   = 64 << 10
	leaveHint      = "to move this node to another network, run 'p2pnode access leave' first"
)

// Record is what a node remembers of its private network.
type Record struct {
	Name        string   `json:"network"`
	Authorities []string `json:"authorities"`       // none in a non-private network
	Invite      string   `json:"invite,omitempty"`  // the ID of the latest invite that the node was started with
	Joining     bool     `json:"joining,omitempty"` // no invite has admitted it yet, so another may replace the record
	NodeName    string   `json:"name,omitempty"`    // the name that the invite gives this node
	Relays      []string `json:"relays,omitempty"`  // the static relays in the latest invite
}

// Settings are the parts of the configuration that choose the network.
type Settings struct {
	Dir         string // "" for a node in memory
	Name        string
	NameGiven   bool // Name was set, although it may be the default
	Authorities []string
	Private     bool
	// ByChange is the authority that the node has from 'access make-private', or "". The gate keeps it, so it is not in the Record.
	ByChange peer.ID
	Invite   string       // a token, @FILE or ""
	Link     *invite.Link // already applied to Name and Authorities; may be nil
	Store    *store.Store // nil if it is not open
}

// Network is the network that a node runs in.
type Network struct {
	Record
	Token *invite.Token // nil without an invite

	settings   Settings
	wanted     string       // the name that the settings ask for, also if Resolve has refused them
	link       *invite.Link // nil without a link
	dir        string
	store      *store.Store // may be nil
	facts      storeFacts
	stored     Record
	storedName string // in NameFile
	renewed    bool   // a node that had joined was started with another invite
}

// Remembers reports whether dir is the data directory of a node in a private network.
func Remembers(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, File))
	return dir != "" && err == nil
}

// Resolve chooses the network of the node self, and writes nothing. The authorities are the configured ones, or else the remembered
// ones, or else those of the invite, or else with Private the node itself. If the settings give no name, it is the remembered one.
func Resolve(s Settings, self peer.ID) (n Network, err error) {
	n.settings, n.dir, n.link, n.store = s, s.Dir, s.Link, s.Store
	defer func() { n.wanted = cmp.Or(n.wanted, n.Name) }()
	if _, err := storage.LoadChanges(s.Dir, NameFile, &n.storedName); err != nil || wire.CheckName("network", n.storedName) != nil {
		n.storedName = "" // the store's signatures still tell a wrong name
	}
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
	if n.Token, err = readToken(s.Invite); err != nil && (!joined || !isGone(err)) {
		return n, err
	}
	switch t := n.Token; {
	case t != nil && !joined:
		n.Record = Record{Name: t.Network, Authorities: texts(t.Authorities), Invite: invite.ID(t.Key()), Joining: true, NodeName: t.Name}
	case t != nil && n.Invite != invite.ID(t.Key()):
		if t.Network != n.Name || !overlap(texts(t.Authorities), slices.Concat(n.Authorities, s.Authorities)) {
			return n, n.refuse("invite", t.Network, "if the authority was replaced, name the new one with --authority")
		}
		n.Invite, n.NodeName, n.renewed = invite.ID(t.Key()), cmp.Or(t.Name, n.NodeName), true
	case t == nil && s.Private && len(n.Authorities) == 0 && cmp.Or(s.ByChange, self) == self:
		n.Authorities = []string{self.String()}
	}
	if n.Token != nil {
		n.Relays = addrs.WithIDs(n.Token.Relays)
	}
	if err := n.resolveName(&s, self); err != nil {
		return n, err
	}
	if len(s.Authorities) > 0 {
		n.Authorities = s.Authorities
	}
	return n, nil
}

// resolveName sets the name. At the call, n.Name is that of the remembered private network or of the invite, or empty.
func (n *Network) resolveName(s *Settings, self peer.ID) error {
	isDefault := s.Name == defaultNetwork
	switch {
	case n.Name == "" && isDefault && !s.NameGiven && s.Link == nil:
		n.Name = cmp.Or(n.storedName, defaultNetwork)
	case n.Name == "":
		n.Name = s.Name
	case isDefault, s.Name == n.Name:
	case n.Token == nil && len(s.Authorities) > 0 && !(n.isMember(self) && overlap(s.Authorities, n.Authorities)):
		n.Name = s.Name // it moves to other authorities, or has never been admitted under the remembered name
	default:
		n.wanted = s.Name
		return feature.NewError("bad-config", n.otherName(s.Name),
			fmt.Sprintf("network.name is %q, but this node or its invite belongs to the private network %q", s.Name, n.Name),
			"remove the setting; "+leaveHint)
	}
	return nil
}

// isMember reports whether the node self has taken part in its remembered private network.
func (n *Network) isMember(self peer.ID) bool {
	return n.facts.isMember() || slices.Contains(n.Authorities, self.String())
}

// otherName returns ErrOtherName if the directory remembers another name, and otherwise nil.
func (n *Network) otherName(name string) error {
	if remembered := cmp.Or(n.stored.Name, n.storedName, name); remembered != name {
		return ErrOtherName
	}
	return nil
}

// followLink applies the link of a node that remembers a private network. A reader takes any link. A member keeps its network,
// and a link cannot give it further authorities.
func (n *Network) followLink(s *Settings, self peer.ID) error {
	if !n.isMember(self) {
		if !n.isNamedBy(s.Link) {
			n.Record = Record{}
		}
		return nil
	}
	if !n.isNamedBy(s.Link) {
		return n.refuse("link", s.Link.Network, "if the authority was replaced, remove the link and name the new one with --authority")
	}
	if slices.Equal(s.Authorities, texts(s.Link.Authorities)) {
		s.Authorities = nil
	}
	return nil
}

func (r *Record) isNamedBy(link *invite.Link) bool {
	return link.Network == r.Name && overlap(texts(link.Authorities), r.Authorities)
}

// refuse returns the error of a member whose invite or link leads to another network, which has the given name.
func (n *Network) refuse(setting, name, advice string) error {
	n.wanted = name
	return feature.NewError("bad-config", n.otherName(name),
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

var errEmptyFile = errors.New("the file is empty")

// isGone reports whether err of readToken means that the token's file was deleted or emptied, as that of a used one may be.
func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, errEmptyFile) }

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
		if err == nil && strings.TrimSpace(string(text)) == "" {
			err = fmt.Errorf("%s: %w", file, errEmptyFile)
		}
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
	if len(old.Authorities) == 0 && n.settings.ByChange != "" {
		old.Authorities = []string{n.settings.ByChange.String()}
	}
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

// Save remembers the network, and a link.
func (n *Network) Save() error {
	if err := n.saveLink(); err != nil {
		return err
	}
	// A node starts on a full disk, unless it would leave a wrong name behind.
	if n.Name != n.storedName {
		if err := storage.StoreChanges(n.dir, NameFile, n.Name, true); err == nil {
			n.storedName = n.Name
		} else if n.storedName != "" {
			return err
		}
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
