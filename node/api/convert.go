package api

import (
	"bytes"
	"encoding/hex"
	"maps"
	"math"
	"os"
	"runtime"
	rtdebug "runtime/debug"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/discovery/addrrank"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
)

// protocol is the range of wire versions that this program supports: version 1 of every stream and topic.
var protocol = Protocol{Speaks: 1, Min: 1, Max: 1}

// maxPhi caps phi, which grows without bound while a member is silent.
const maxPhi = 1e6

// finite makes x representable in JSON. It clamps infinities and replaces NaN by 0.
func finite(x float64) float64 {
	if math.IsNaN(x) {
		return 0
	}
	return min(max(x, -math.MaxFloat64), math.MaxFloat64)
}

// list maps f over s. The result is never nil, so that an empty list is encoded as [].
func list[S, T any](s []S, f func(S) T) []T {
	out := make([]T, len(s))
	for i := range s {
		out[i] = f(s[i])
	}
	return out
}

// text returns the full text form of id, or "" for the empty ID.
func text(id peer.ID) string {
	if id == "" {
		return ""
	}
	return id.String()
}

// stamp truncates t to milliseconds.
func stamp(t time.Time) Time { return Time{t.Truncate(time.Millisecond)} }

func versionOf(i node.Info) Version {
	v := Version{Version: i.Version, Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH, Protocol: protocol}
	if build, ok := rtdebug.ReadBuildInfo(); ok {
		for _, s := range build.Settings {
			if s.Key == "vcs.revision" {
				v.Commit = s.Value
			}
		}
	}
	return v
}

func nodeInfoOf(i node.Info) NodeInfo {
	n := NodeInfo{
		ID: text(i.ID), Name: i.Name, Network: i.Network, Profile: i.Profile, Version: i.Version, Home: i.Home,
		Topics: slices.Clone(i.Topics), Listen: make([]string, len(i.Listen)), Addrs: make([]string, len(i.Addrs)),
		Started: stamp(i.Started), PID: os.Getpid(),
	}
	if n.Topics == nil {
		n.Topics = []string{}
	}
	for k, a := range i.Listen {
		n.Listen[k] = a.String()
	}
	for k, a := range i.Addrs {
		n.Addrs[k] = a.String() + "/p2p/" + n.ID
	}
	return n
}

// statusOfNode converts a node.Status. It leaves out the running jobs.
func statusOfNode(st node.Status) Status {
	i := st.Info
	out := Status{
		Schema: "p2pnode.status/v1",
		Node: StatusNode{
			ID: text(i.ID), Name: i.Name, Version: i.Version,
			UptimeSeconds: st.Uptime.Round(time.Millisecond).Seconds(),
		},
		Network: StatusNetwork{Name: i.Network, Profile: i.Profile, Authorities: list(i.Authorities, text), Protocol: protocol,
			Mode: string(st.Mode()), OpenMembers: list(st.OpenMembers, text),
			Trust: list(st.Trust, func(t node.Trust) Trust { return Trust(t) })},
		Addrs:  nodeInfoOf(i).Addrs,
		Joined: st.Joined,
		Bootstrap: Bootstrap{
			Wanted: st.Bootstrap.Wanted, Connected: st.Bootstrap.Connected, Failures: map[string]string{},
		},
		Peers:   st.Peers,
		Members: MemberCount(st.Members),
		Topics:  list(st.State, topicStatusOf),
		Work:    []JobSummary{},
		Worker: Worker{
			Enabled: st.Work.Enabled, Rate: finite(st.Work.Rate), Kernel: st.Work.Kernel,
			Running: st.Work.Running, Done: st.Work.Done, Canceled: st.Work.Canceled,
		},
		Memory:      StatusMemory{UsedBytes: st.Memory.Used, LimitBytes: st.Memory.Limit},
		Counters:    list(st.Counters, metricOf),
		ClockOffset: inSeconds(st.ClockOffset),
		Problems:    list(st.Problems, func(p node.Problem) Problem { return Problem(p) }),
	}
	maps.Copy(out.Bootstrap.Failures, st.Bootstrap.Failures)
	for k := range out.Topics {
		t := &out.Topics[k]
		t.GossipTopic = replica.GossipTopic(i.Network, t.Topic)
		out.Gossip.Topics++
		out.Gossip.MeshPeers += t.MeshPeers
		if len(i.Topics) > 0 && t.Topic == i.Topics[0] {
			out.State = *t
		}
	}
	return out
}

func topicStatusOf(t node.TopicStatus) TopicStatus {
	return TopicStatus{
		Topic: t.Topic, Digest: hex.EncodeToString(t.Fingerprint[:]), Owners: t.Owners, Keys: t.Keys,
		Tombstones: t.Tombstones, Bytes: t.Bytes, Agree: t.Agree, Of: t.Of, MeshPeers: t.MeshPeers,
	}
}

func metricOf(m node.Metric) Metric {
	kind := "gauge"
	if m.Kind == node.Counter {
		kind = "counter"
	}
	return Metric{Name: m.Name, Kind: kind, Labels: m.Labels, Value: finite(m.Value)}
}

func peerOf(p node.Peer) Peer {
	out := Peer{
		ID: text(p.ID), Name: p.Name, Direction: p.Direction, Transport: p.Transport, Path: "direct",
		Mesh: slices.Clone(p.Mesh), Shortcut: p.Shortcut, Avoided: p.Avoided, Why: p.Why,
		Agent: p.Agent, Since: stamp(p.Since),
	}
	if p.Relayed {
		out.Path = "relay"
	}
	if p.Addr != nil {
		out.Addr = p.Addr.String()
	}
	if p.RTT > 0 {
		out.RTTSeconds = inSeconds(&p.RTT)
	}
	if out.Mesh == nil {
		out.Mesh = []string{}
	}
	return out
}

// maxAddrs bounds the addresses of a member that are listed: ordinary nodes have fewer than ten.
const maxAddrs = 16

// memberOf converts a member. skew is the clock offset beyond which the member is marked as skewed.
func memberOf(m node.Member, reach node.Reach, skew time.Duration) Member {
	out := Member{
		ID: text(m.ID), Name: m.Name, Self: m.Self, Status: m.Status, Phi: min(finite(m.Phi), maxPhi),
		Generation: Uint64(m.Generation), StateVersion: Uint64(m.Version), Agent: m.Agent,
		Neighbour: m.Neighbour, Agrees: m.Agrees, Equivocated: m.Equivocated, Tags: map[string]string{},
		Since: stamp(m.Since), SuspectedBy: list(m.Accusers, text), Refuter: text(m.Refuter), RefutedAt: stamp(m.Refuted),
		Began: began(uint64(m.Generation)), Reachability: reach.Status, Addrs: []string{}, NameTaken: m.NameTaken,
		ReadOnly: m.ReadOnly, Failing: m.Failing,
	}
	if m.OuterIP.IsValid() {
		out.OuterIP = m.OuterIP.String()
	}
	if !m.Self {
		out.LastHeard = stamp(m.Heard)
	}
	for _, addr := range addrrank.ChosenFirst(reach.Addrs, reach.IPs, maxAddrs) {
		out.Addrs = append(out.Addrs, addr.String())
	}
	if reach.Protocol > 0 {
		out.Protocol = &reach.Protocol
	}
	if m.Self || m.Neighbour && m.Agrees {
		out.StateLag = new(int)
	}
	out.Version, _ = strings.CutPrefix(m.Agent, "p2pnode/")
	if out.Version == m.Agent {
		out.Version = "" // the agent is not p2pnode
	}
	if m.ClockKnown {
		out.ClockOffset = inSeconds(&m.Clock)
		out.ClockSkewed = m.Clock.Abs() >= skew
	}
	maps.Copy(out.Tags, m.Tags)
	return out
}

// began returns when a generation was created. A generation holds the Unix time in seconds above 16 random bits. A time
// before 2020 or over a day ahead comes from another scheme or a wrong clock, and yields the zero Time.
func began(generation uint64) Time {
	at := time.Unix(int64(generation>>16), 0)
	if at.Year() < 2020 || time.Until(at) > 24*time.Hour {
		return Time{}
	}
	return Time{at}
}

// inSeconds converts d to seconds. It returns nil if d is nil.
func inSeconds(d *time.Duration) *float64 {
	if d == nil {
		return nil
	}
	seconds := d.Seconds()
	return &seconds
}

func memberStoryOf(m Member, story []replica.Transition, phi []float64) MemberStory {
	return MemberStory{
		Member: m, Story: list(story, transitionOf), PhiInterval: node.PhiEvery.Seconds(),
		PhiHistory: list(phi, func(phi float64) float64 { return min(finite(phi), maxPhi) }),
	}
}

func transitionOf(t replica.Transition) Transition {
	return Transition{
		ID: text(t.ID), Name: t.Name, From: t.From, To: t.To, Phi: min(finite(t.Phi), maxPhi),
		Accusers: list(t.Accusers, text), Timeout: t.Timeout.Seconds(), Refuter: text(t.Refuter), Reason: t.Reason, At: stamp(t.At),
	}
}

func valueOf(v replica.Value) Value { return valueOwnedBy(ownerFieldsOf(&v), &v) }

// ownerFields holds the fields of a Value that all entries of one owner share. They are costly to compute.
type ownerFields struct{ id, digest string }

func ownerFieldsOf(v *replica.Value) ownerFields {
	return ownerFields{text(v.Owner), hex.EncodeToString(v.Root[:])}
}

// valueOwnedBy is valueOf for a caller that already has the text of v's owner.
func valueOwnedBy(owner ownerFields, v *replica.Value) Value {
	out := Value{
		Key: v.Key, Owner: owner.id, Version: Uint64(v.Clock), OwnerVersion: Uint64(v.Version), Encoding: "base64",
		Size: len(v.Value), ContentType: v.ContentType, Written: stamp(v.Written), Expires: stamp(v.Expires),
		Digest: owner.digest, Deleted: v.Deleted, Author: text(v.Author), ETag: etagOf(v),
	}
	if v.Deleted {
		return out
	}
	out.Value = v.Value
	if out.Value == nil {
		out.Value = []byte{} // encode an empty value as "", because null means no value
	}
	out.Text = printed(v.Value)
	return out
}

// printed returns b as a string if it is printable, and nil otherwise.
func printed(b []byte) *string {
	if !printable(b) {
		return nil
	}
	s := string(b)
	return &s
}

// printable reports whether b is UTF-8 without control characters other than line ends and tabs.
func printable(b []byte) bool {
	for len(b) > 0 && ' ' <= b[0] && b[0] <= '~' { // the common case, without a call for each character
		b = b[1:]
	}
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' && r != '\r' })
}

func versionsOf(v node.KeyHistory) Versions {
	out := Versions{Items: make([]PastValue, len(v.Values)), Cut: v.Cut, Cause: string(v.Cause)}
	for i := range v.Values {
		out.Items[i] = PastValue{valueOf(v.Values[i].Value), v.Values[i].Writer, i == 0 && v.Current}
	}
	out.Gaps = list(v.Gaps, gapOf)
	return out
}

// changeOf converts a Put, Deleted or Lost event.
func changeOf(e replica.Event) Change {
	c := Change{Value: valueOf(e.New), Remote: e.Remote, Cause: string(e.Cause), Why: e.Why()}
	if e.Old.Key != "" {
		old := valueOf(e.Old)
		c.Old = &old
	}
	return c
}

func digestOf(d replica.Digest) Digest {
	return Digest{
		Topic: d.Topic, Digest: hex.EncodeToString(d.Fingerprint[:]), Owners: d.Owners, Keys: d.Keys,
		Tombstones: d.Tombstones, Bytes: d.Bytes, Disputed: d.Disputed,
	}
}

// agreementsOf compares the digests that the members returned with own. names maps their IDs to their names.
func agreementsOf(own replica.Digest, answers []replica.Agreement, names map[peer.ID]string) Agreements {
	out := Agreements{Digest: digestOf(own), Members: make([]Agreement, 0, len(answers)), Agree: 1, Of: 1}
	for _, a := range answers {
		m := Agreement{ID: text(a.Peer), Name: names[a.Peer]}
		out.Of++
		if a.Err != nil {
			m.Error = a.Err.Error()
		} else {
			m.Digest = &MemberDigest{Digest: hex.EncodeToString(a.Digest.Fingerprint[:]), Owners: a.Digest.Owners}
			m.Behind = a.Behind
			m.Agrees = a.Digest.Fingerprint == own.Fingerprint
		}
		if m.Agrees {
			out.Agree++
		}
		out.Members = append(out.Members, m)
	}
	slices.SortFunc(out.Members, func(a, b Agreement) int { return strings.Compare(a.ID, b.ID) })
	return out
}
