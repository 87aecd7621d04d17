// This file holds the access-control wiring: the tag trusts and access problems.

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/gate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/store"
	"github.com/p2pnode/p2pnode/node/internal/description"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/replication"
)

// MakeStore records in the state store of dataDir that the identity id is new and has never published anything. It creates
// the store if needed. Without this record, an authority assumes that it has lost its access list.
func MakeStore(dataDir string, id peer.ID) error {
	path := filepath.Join(dataDir, storeFile)
	st, _, err := store.Open(path, time.Now())
	if err != nil {
		return storeError(path, err)
	}
	if err := errors.Join(setNew(st, id), st.Close()); err != nil {
		return storeError(path, err)
	}
	return nil
}

func setNew(st *store.Store, id peer.ID) error {
	owner, err := replica.OwnerOf(id)
	if err != nil {
		return err
	}
	return st.SetNew(owner)
}

// awaitsList reports whether a missing access list must be treated as lost: the identity has published before, and
// Options.NewList is not set.
func (n *Node) awaitsList() (bool, error) {
	isNew, err := n.hasNewIdentity()
	return !isNew && !n.newList, err
}

// hasNewIdentity reports whether the identity is known to have never published anything.
func (n *Node) hasNewIdentity() (bool, error) {
	if n.cfg.inMemory() {
		return n.info.NewKey, nil
	}
	owner, err := replica.OwnerOf(n.info.ID)
	if err != nil {
		return false, err
	}
	return n.store.IsNew(owner)
}

const (
	trustSuffixLen = 8 // characters of an authority's id in the tag trusts; all ids must fit, and a collision is harmless
	trustSep       = "+"
)

// trustTagValue returns the value of the tag trusts.
func trustTagValue(authorities []peer.ID) string {
	ends := make([]string, len(authorities))
	for i, id := range authorities {
		text := id.String()
		ends[i] = text[len(text)-trustSuffixLen:]
	}
	return strings.Join(ends, trustSep)
}

// trust counts, for each authority, the live members that are configured with it. It returns nil in a non-private network.
func (n *Node) trust(members []replica.Member) []Trust {
	if len(n.info.Authorities) == 0 {
		return nil
	}
	named, ids := map[string]int{}, map[string]string{} // both keyed by id suffix
	for _, m := range members {
		id := m.ID.String()
		ids[id[len(id)-trustSuffixLen:]] = id
		if m.Status != "alive" {
			continue
		}
		ends := strings.Split(m.Tags[description.TrustTag], trustSep)
		for _, end := range ends[:min(len(ends), maxAuthorities)] {
			if len(end) == trustSuffixLen {
				named[end]++
			}
		}
	}
	all := make([]Trust, 0, len(named))
	for end, members := range named {
		all = append(all, Trust{Authority: cmp.Or(ids[end], end), Members: members})
	}
	slices.SortFunc(all, func(a, b Trust) int { return cmp.Or(b.Members-a.Members, strings.Compare(a.Authority, b.Authority)) })
	return all
}

// accessProblems reports this node's problems with the access list, most severe first.
func (n *Node) accessProblems(list replica.AccessList) []feature.Problem {
	switch waiting, waits := n.admission.Waiting(); {
	case waits:
		return []feature.Problem{waiting}
	case list.NeedsSecret && n.gate.HasSecret():
		return []feature.Problem{feature.Fail(CodeNotAdmitted,
			fmt.Sprintf("network %q has refused this node, which does not have its secret, but another", n.cfg.Network.Name),
			"check network.secret and the bootstrap address against those of a member; "+gate.MoveHint)}
	case list.NeedsSecret:
		return []feature.Problem{feature.Fail(CodeNotAdmitted,
			fmt.Sprintf("network %q has refused this node, which does not have its secret", n.cfg.Network.Name),
			"join with an address that 'p2pnode id --addrs' prints on a member, or run on any member: p2pnode access grant "+n.info.ID.String())}
	case len(list.Authorities) == 0 && list.Refused:
		return []feature.Problem{feature.Fail(CodeNotAdmitted,
			fmt.Sprintf("network %q admits only members, and has refused %s, which names no authority", n.cfg.Network.Name, n.info.ID),
			"if this node is a member, for example on a new disk, restart it with --authority and the ID that 'p2pnode access ls' "+
				"shows on another member; otherwise start it with --invite, or with --link to read a published topic")}
	case len(list.Authorities) == 0:
		return nil
	case !list.Held && !list.Refused:
		return []feature.Problem{feature.Warn(codeNoAccessList, "no access list has been received from an authority yet, so no peer is known to be a member",
			"p2pnode errors "+codeNoAccessList)}
	case list.Role == "":
		return []feature.Problem{feature.Fail(CodeNotAdmitted,
			fmt.Sprintf("network %q admits only members; %s is not one of them", n.cfg.Network.Name, n.info.ID),
			fmt.Sprintf("ask an authority to run p2pnode access grant %s", n.info.ID))}
	case list.Forgotten:
		return []feature.Problem{feature.Fail(CodeForgotten, "an authority has forgotten this node, so its peers ignore it",
			"restart the node")}
	}
	return convert(slices.Sorted(maps.Keys(list.Unserved)), func(topic string) feature.Problem {
		return feature.Warn(CodeCannotPublish,
			fmt.Sprintf("readers do not get the published topic %s, because it holds %.80q", topic, list.Unserved[topic]),
			"move the jobs, services, locks, rings and gauges to another topic")
	})
}

// accessOrReaderProblems is accessProblems, except that a refused reader is not told to ask for a grant.
func (n *Node) accessOrReaderProblems(list replica.AccessList) []feature.Problem {
	if c := n.replica.Contacts()[0]; list.Refused && c.Reader && (n.gate.Linked() || !list.NeedsSecret) {
		return []feature.Problem{feature.Fail(CodeNotAdmitted, c.String(), replication.ContactProblem(c).Hint)}
	}
	return n.accessProblems(list)
}

// reportAccess adds this node's access status in a network with authorities.
func (n *Node) reportAccess(ctx context.Context, r *feature.Report) error {
	list, err := n.replica.Access(ctx)
	c := feature.Check{Name: "access", Status: CheckOK, Detail: "admitted as " + string(list.Role)}
	if n.gate.Linked() {
		c.Detail = "a reader, not a member; its link reads the topic " + n.admission.TopicKey().Topic
	} else if n.replica.IsReader() {
		c.Detail = "a reader, not a member; published topics: " + strings.Join(n.gate.List().Published(), ", ")
	}
	for _, p := range n.accessOrReaderProblems(list) {
		r.AddProblems(p)
		c = p.Check(c.Name)
	}
	if n.gate.Private() || n.gate.Linked() || list.Refused {
		r.Add(c)
	}
	for _, topic := range n.unheldTopics(r.Members) {
		p := feature.Warn(codeTopicUnheld, "no live member holds the published topic "+topic+", so its readers get nothing",
			"add it to network.topics on a member, or run 'p2pnode access unpublish "+topic+"'")
		r.AddProblems(p)
		r.Add(p.Check("feed"))
	}
	for _, p := range n.ignoredRules(ctx, list, r.Members) {
		r.AddProblems(p)
		r.Add(p.Check("rules"))
	}
	for _, limit := range list.ReaderLimits {
		p := feature.Warn(codeReadersRefused, "readers or subscribers were limited in the last 10 minutes: "+limit.Detail, limit.Hint)
		r.AddProblems(p)
		r.Add(p.Check("readers"))
	}
	if len(list.Lagging) > 0 {
		p := laggingProblem(list.Lagging)
		r.AddProblems(p)
		r.Add(p.Check("readers"))
	}
	return err
}

func laggingProblem(lagging []peer.AddrInfo) feature.Problem {
	const maxNamed = 10
	named := convert(lagging[:min(len(lagging), maxNamed)], func(p peer.AddrInfo) string { return fmt.Sprint(p.ID, " at ", p.Addrs[0]) })
	if more := len(lagging) - maxNamed; more > 0 {
		named = append(named, fmt.Sprintf("and %d more", more))
	}
	return feature.Warn(codeReadersLag, "these readers or subscribers cannot keep up with the changes: "+strings.Join(named, ", "),
		"they need faster links, or the topic fewer changes; if all lag, check this node's uplink")
}

// unheldTopics returns the published topics that neither this member nor any live one holds.
func (n *Node) unheldTopics(members []replica.Member) []string {
	if !n.gate.Private() || n.replica.IsReader() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(n.gate.List().Published()), func(topic string) bool {
		holds := func(m replica.Member) bool { return !m.Self && feature.Running(m) && slices.Contains(m.Topics, topic) }
		return slices.Contains(n.replica.Topics(), topic) || slices.ContainsFunc(members, holds)
	})
}

// checkAdmitted fails the readiness of a node that the network does not admit.
func (n *Node) checkAdmitted(ctx context.Context, r *feature.Report) error {
	state := n.replica.Contacts()[0].State
	if lacksList := n.gate.Private() && !n.gate.Admits(n.info.ID); state != replica.ContactNotAdmitted && !lacksList {
		return nil
	}
	list, err := n.replica.Access(ctx)
	c := feature.Check{Name: "access", Status: CheckFail, Code: CodeNotAdmitted, Detail: "the node has only just been admitted"}
	for _, p := range n.accessOrReaderProblems(list) {
		c.Detail, c.Hint = p.Detail, p.Hint
	}
	r.Add(c)
	return err
}

// currentAccessProblems returns the access problems of a running node, and nil for any other.
func (n *Node) currentAccessProblems(ctx context.Context) []feature.Problem {
	var r feature.Report
	if !feature.Closed(n.ready) || n.reportAccess(ctx, &r) != nil {
		return nil
	}
	return r.Problems
}

// trusted reports whether this node's settings presume the members honest. Replica.OpenedByMember overrides that.
func (n *Node) trusted() bool { return n.gate.Private() || !n.cfg.Network.Open }

// isOpen reports whether anyone can become a member, through this node or another one.
func (n *Node) isOpen() bool { return !n.trusted() || n.replica.OpenedByMember() }
