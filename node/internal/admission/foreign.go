package admission

// This file decides whether a store holds the state of the network that a node joins.

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/invite"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// linkRecordName names the linkRecord among the local records of the store.
const linkRecordName = "link"

// linkRecord is what a store remembers of the latest link that it was used with.
type linkRecord struct {
	Members []peer.ID `json:"members"`         // those in the link, which the store need not know yet, or any more
	Origin  bool      `json:"origin"`          // the node has entered its network by a link
	Reads   string    `json:"reads,omitempty"` // the link itself, if the node reads by its key
}

// storeFacts is what a store shows about its use.
type storeFacts struct {
	used       bool            // it has a copy on members
	others     []peer.ID       // the other owners of such copies, which a reader does not get
	generation wire.Generation // of the node's own copy there; 0 if it has none
	hasKeys    bool            // it has an entry on a topic other than members

	link          linkRecord
	hasLinkRecord bool
	// linkUnknown means that a release before 0.7 has used the store last, and so has not recorded its link.
	linkUnknown bool
}

func (f *storeFacts) isMember() bool { return len(f.others) > 0 }

// readFacts examines the store of the node self. st may be nil.
func readFacts(st *store.Store, self peer.ID) (f storeFacts, err error) {
	if st == nil {
		return f, nil
	}
	record, _ := st.Local(linkRecordName)
	if f.hasLinkRecord = record != nil; json.Unmarshal(record, &f.link) != nil {
		f.link = linkRecord{} // a damaged record is treated like an empty one
	}
	err = st.Load(wire.Members, func(c store.Copy) error {
		if f.used = true; replica.PeerOf(c.Owner) != self {
			f.others = append(f.others, replica.PeerOf(c.Owner))
			return nil
		}
		if digest, err := wire.UnmarshalDigest(c.Signed.Digest); err == nil {
			f.generation = digest.Generation
		}
		f.linkUnknown = !f.hasLinkRecord && !slices.ContainsFunc(c.Entries, isAgentThatRecordsLinks)
		return nil
	})
	if err != nil {
		return f, err
	}
	topics, err := st.UsedTopics()
	f.hasKeys = slices.ContainsFunc(topics, func(topic string) bool { return topic != wire.Members })
	return f, err
}

// isAgentThatRecordsLinks reports whether e names release 0.7, which stores a linkRecord only if it has a link. Later ones always
// store one.
func isAgentThatRecordsLinks(e wire.Entry) bool {
	return e.Key == "node.agent" && strings.HasPrefix(string(e.Value), "p2pnode/0.7.")
}

// CheckStore returns an error that wraps replica.ErrForeignStore if the node must set its state aside before it joins. It returns
// a *feature.Error if the node must not start. cached are the peers in its peer cache. Call it before Save.
func (n *Network) CheckStore(self peer.ID, cached []peer.ID) error {
	if n.link != nil && !n.facts.used && len(cached) > 0 && !overlap(cached, membersOf(n.link.Peers)) {
		return fmt.Errorf("the peer cache belongs to %w, whose store is gone", replica.ErrForeignStore)
	}
	authorities, members := n.newlyNamed()
	if n.facts.linkUnknown && len(authorities) == 0 {
		members = nil // it may be the store's own link, whose members have all been replaced since
	}
	err := replica.CheckStore(n.store, self, n.Name, authorities, members)
	if n.link == nil || !n.facts.isMember() {
		return err
	}
	// The former peers of a member would dial it again, and could then exchange keys with the other network through it.
	// A member that became a reader would drop the keys that it has.
	if errors.Is(err, replica.ErrForeignStore) || len(authorities) > 0 {
		return feature.NewError("bad-config", n.otherName(n.Name), "the link is for another network than the one whose state is in "+n.dir,
			"that state is unchanged, and the node has it if it runs without the link; to follow the link, choose another directory with --home")
	}
	return err
}

// ResolveFormer returns the network of the state that was set aside in dir, whose store is st. It returns nil unless that is the
// state of the node self in the network that n's settings name.
func (n *Network) ResolveFormer(dir string, st *store.Store, self peer.ID) *Network {
	s := n.settings
	s.Dir, s.Store = dir, st
	former, err := Resolve(s, self)
	former.facts.linkUnknown = false // a link that has set a store aside is not its own
	if err != nil || former.Name != n.wanted || former.facts.generation == 0 || former.CheckStore(self, nil) != nil {
		return nil
	}
	return &former
}

// HasKeys reports whether the store holds more than the descriptions of members.
func (n *Network) HasKeys() bool { return n.facts.hasKeys }

// Supersedes reports whether n's store is to be preferred to that of other, which may be nil.
func (n *Network) Supersedes(other *Network) bool {
	if other == nil || n.HasKeys() != other.HasKeys() {
		return other == nil || n.HasKeys()
	}
	return n.facts.generation > other.facts.generation
}

// IsSame reports whether former has n's authorities, and knows one of the peers that n's directory knows, if there are any. cached
// are those in its peer cache.
func (n *Network) IsSame(former *Network, self peer.ID, cached []peer.ID) bool {
	known := slices.Concat(n.facts.others, n.facts.link.Members, cached)
	return sameAuthorities(n.Authorities, former.Authorities) && replica.CheckStore(former.store, self, n.Name, nil, known) == nil
}

func sameAuthorities(a, b []string) bool { return overlap(a, b) || len(a)+len(b) == 0 }

// newlyNamed returns the peers by which an invite or a link identifies the network. It returns none if an earlier start has
// accepted that network, because later writes are meant for it.
func (n *Network) newlyNamed() (authorities, members []peer.ID) {
	switch {
	case overlap(n.stored.Authorities, n.Authorities):
		return nil, nil
	case n.Joining && n.Token != nil:
		return n.Token.Authorities, membersOf(n.Token.Peers)
	case n.link == nil:
		return nil, nil
	}
	if stored, err := invite.ParseLink(n.facts.link.Reads); err == nil && reflect.DeepEqual(stored.Key, n.link.Key) {
		return nil, nil // the key proves that it is the same network
	}
	members = membersOf(n.link.Peers)
	if len(n.link.Authorities) == 0 && len(n.stored.Authorities) == 0 && overlap(members, n.facts.link.Members) {
		return nil, nil
	}
	return n.link.Authorities, members
}

// CheckLink fails unless a running node can take the addresses of another link.
func (n *Network) CheckLink(link invite.Link, self peer.ID) error {
	if n.store != nil && link.Network == n.Name && sameAuthorities(texts(link.Authorities), n.Authorities) {
		err := replica.CheckStore(n.store, self, link.Network, link.Authorities, membersOf(link.Peers))
		if !errors.Is(err, replica.ErrForeignStore) {
			return err
		}
	}
	return feature.NewError("bad-config", nil, "network.link may now lead to another network than this node runs in",
		"restart the node to follow the new link")
}

// EnteredByLink reports whether a link has brought the node into its network, at this start or an earlier one.
func (n *Network) EnteredByLink() bool {
	return n.facts.link.Origin || (n.link != nil && !n.facts.isMember())
}

// ReaderLink returns the link by whose key the node reads a network without authorities, now or since an earlier start. It is "" for
// a member, and for any other node.
func (n *Network) ReaderLink() string {
	switch {
	case n.facts.isMember(), len(n.Authorities) > 0:
		return ""
	case n.link == nil:
		return n.facts.link.Reads
	case n.link.Key == nil:
		return ""
	}
	return n.link.String()
}

// TopicKey returns the topic and key of ReaderLink, or nil.
func (n *Network) TopicKey() *gate.Link {
	link, _ := invite.ParseLink(n.ReaderLink()) // an empty link has no key
	return link.TopicKey()
}

// WasMember reports whether the store knew other members at the start.
func (n *Network) WasMember() bool { return n.facts.isMember() }

// Knows reports whether p is one of them.
func (n *Network) Knows(p peer.ID) bool { return slices.Contains(n.facts.others, p) }

// ForgetLink removes the link that a store remembers.
func ForgetLink(st *store.Store) error { return st.SetLocal(linkRecordName, nil) }

// Founds reports whether the node self starts a private network.
func (n *Network) Founds(self peer.ID) bool {
	return len(n.stored.Authorities) == 0 && slices.Contains(n.Authorities, self.String())
}

// saveLink stores the linkRecord, if the node has a store.
func (n *Network) saveLink() error {
	record := n.facts.link
	if n.link != nil {
		record = linkRecord{Members: membersOf(n.link.Peers), Origin: n.EnteredByLink()}
	}
	record.Reads = n.ReaderLink()
	if n.store == nil || n.facts.hasLinkRecord && reflect.DeepEqual(record, n.facts.link) {
		return nil
	}
	encoded, err := json.Marshal(record)
	if err == nil {
		err = n.store.SetLocal(linkRecordName, encoded)
	}
	if err != nil && n.link != nil { // without a link, a full disk must not prevent the start
		return fmt.Errorf("remembering the link: %w", err)
	}
	n.facts.link, n.facts.hasLinkRecord = record, true
	return nil
}

// UseStore replaces the store that was set aside with an empty one.
func (n *Network) UseStore(st *store.Store) { n.store, n.facts = st, storeFacts{} }

func membersOf(peers []peer.AddrInfo) (ids []peer.ID) {
	for _, p := range peers {
		if p.ID != "" {
			ids = append(ids, p.ID)
		}
	}
	return ids
}
