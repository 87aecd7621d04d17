// This file holds the plain data types that Node's methods return.

package node

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// Info describes a node. Only Addrs and Topics change while the node runs.
type Info struct {
	ID      peer.ID
	Name    string
	Network string
	Profile string
	Topics  []string
	Version string
	Home    string                // data directory
	NewKey  bool                  // the identity was created by this run
	Listen  []multiaddr.Multiaddr // the listen addresses, with the actual ports
	Addrs   []multiaddr.Multiaddr // the advertised addresses, without /p2p/
	Started time.Time

	Authorities []peer.ID // the nodes whose access lists define who may join; nil in a non-private network

	MaxClockSkew time.Duration // the clock difference at which the node warns
}

// Peer describes a connected libp2p peer.
type Peer struct {
	ID        peer.ID
	Name      string
	Direction string // in, out
	Transport string // tcp, quic-v1; for a browser ws, webtransport, webrtc-direct
	Addr      multiaddr.Multiaddr
	Relayed   bool
	RTT       time.Duration // a mean of occasional measurements, which may be old, or 0; Node.Ping measures it now
	Mesh      []string      // the topics whose gossipsub mesh includes the peer
	Shortcut  bool          // one end has chosen the connection to shorten the push trees
	Avoided   bool          // the trees use the connection only if they have no other path
	Why       []string      // what the node holds the peer for or, if nothing, how it came to be connected; never empty
	Agent     string
	Since     time.Time
}

// Status is a summary of a node's state.
type Status struct {
	Info      Info
	Uptime    time.Duration
	Joined    bool // a peer is connected, or no bootstrap peers are configured
	Bootstrap Bootstrap
	Peers     int
	Members   MemberCount
	// OpenMembers are the running members through which anyone can join.
	OpenMembers []peer.ID
	// WasOpen means that an open member has given the present secret to anyone who asked.
	WasOpen bool
	Trust   []Trust       // the authorities that live members are configured with, most common first; nil in a non-private network
	State   []TopicStatus // one per topic, starting with the topic members
	Memory  Memory
	Work    WorkStatus
	// ClockOffset is how far this node's wall clock is ahead of the median of its neighbours' clocks, or nil if none is
	// known.
	ClockOffset *time.Duration
	Counters    []Metric
	Problems    []Problem
}

// Bootstrap is the connection state of the bootstrap peers.
type Bootstrap struct {
	Wanted, Connected int
	Failures          map[string]string // the last dial error for each multiaddr, human-readable
}

// MemberCount counts members by status.
type MemberCount struct{ Alive, Suspect, Dead, Left, Absent int }

// Trust counts the live members that are configured with an authority. While an authority is being replaced, it shows how
// many nodes still need a restart.
type Trust struct {
	Authority string // a peer id, or only its suffix if no member has that id
	Members   int
}

// TopicStatus is a summary of one topic.
type TopicStatus struct {
	Topic       string
	Fingerprint [32]byte
	Owners      int
	Keys        int
	Tombstones  int
	Bytes       int
	Agree, Of   int // Agree of the Of neighbours last reported the same fingerprints for all topics; equal for every topic
	MeshPeers   int
}

// Memory is the size of all owners' state and the limit set by state.max_memory, in bytes.
type Memory struct{ Used, Limit int }

// WorkStatus is a summary of the jobs on all topics.
type WorkStatus struct {
	Enabled                 bool
	Running, Done, Canceled int
	Rate                    float64 // nonces per second tried by this node over the last 10 s
	Kernel                  string  // the code that scans sha256d jobs; see sha256d.Implementation
}

// Problem is a condition that an operator may need to act on.
type Problem = feature.Problem

// MetricKind distinguishes counters from gauges.
type MetricKind = feature.MetricKind

const (
	// Counter only increases during the life of the process.
	Counter = feature.Counter
	// Gauge can increase and decrease.
	Gauge = feature.Gauge
)

// Metric is one sample of a metric.
type Metric = feature.Metric
