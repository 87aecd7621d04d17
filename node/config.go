// This file holds the configuration types, their defaults, and the settings of quiet mode.

package node

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/handler"
)

// A profile is a set of defaults for one kind of environment. See DefaultConfig for the differences.
const (
	ProfileLocal = "local" // loopback only, for tests and testnets; no traffic leaves the machine
	ProfileLAN   = "lan"   // the default; discovers peers on the local link by mDNS
	ProfileWAN   = "wan"   // the Internet; no mDNS, and private addresses are not advertised
)

// Values of NetworkConfig.Relay.
const (
	RelayAuto = "auto"
	RelayOnly = "only"
	RelayOff  = "off"
)

// Values of GossipConfig.Mode.
const (
	GossipPushPull = "push-pull"
	GossipPull     = "pull"
)

// privatePrefixes lists the IP prefixes that are not routed on the Internet. Source: the IANA special-purpose address registries.
var privatePrefixes = [...]string{
	"10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7", "fe80::/10",
}

// Config is the configuration of a node. It mirrors config.toml: each section is a table and each toml tag is a key, which
// can also be set in the environment as P2PNODE_SECTION_KEY. Start from DefaultConfig: the zero Config is not valid.
type Config struct {
	// Profile selects the defaults of all other settings: local, lan or wan; default lan. It also has two direct effects: a
	// local node accepts jobs from any submitter, and local and lan nodes declare a member dead sooner when its machine
	// refuses connections (see MembershipConfig).
	Profile string `toml:"profile"`

	Node       NodeConfig       `toml:"node"`
	Network    NetworkConfig    `toml:"network"`
	Membership MembershipConfig `toml:"membership"`
	Gossip     GossipConfig     `toml:"gossip"`
	State      StateConfig      `toml:"state"`
	Broadcast  BroadcastConfig  `toml:"broadcast"`
	Consensus  ConsensusConfig  `toml:"consensus"`
	Work       WorkConfig       `toml:"work"`
	API        APIConfig        `toml:"api"`
	Metrics    MetricsConfig    `toml:"metrics"`
	Log        LogConfig        `toml:"log"`

	// Handlers run programs on broadcast events, queries, member changes and state changes. At most 32; default none. Only
	// config.toml can set them, as tables [[handler]].
	Handlers []handler.Config `toml:"handler"`

	// DataDir is the path of the data directory, which holds the identity, the state and the lock file. It is set by --home
	// or P2PNODE_HOME and is not a key of config.toml, because it determines where that file is. New resolves a relative
	// path against the working directory, and creates a missing directory with mode 0700.
	//
	// If it is empty, as in DefaultConfig, the node runs in memory. It then starts without state, and with a new identity
	// unless Node.IdentityFile is an absolute path. Handlers, consensus and stored consumers are not available.
	DataDir string `toml:"-"`
}

// NodeConfig is the section [node].
type NodeConfig struct {
	// Name is the display name that other nodes show for this node. At most 64 bytes of printable text without spaces;
	// default empty, which means the host name. Names need not be unique; only peer ids are.
	Name string `toml:"name"`

	// Tags are labels that are published to all members and can be used to select nodes. Default none. A name is 1 to 32
	// characters of [a-z0-9_-]; all names and values together take at most 512 bytes (guess: the whole set is sent when one
	// tag changes). The tags work, relay and trusts are reserved: they follow work.enabled, network.relay_service and
	// network.authorities. Changes made with p2pnode tags override this setting until p2pnode tags reset.
	Tags map[string]string `toml:"tags"`

	// IdentityFile is the path of the Ed25519 key file, relative to the data directory; default identity.key.
	IdentityFile string `toml:"identity_file"`
}

// NetworkConfig is the section [network].
type NetworkConfig struct {
	// Name identifies the network. It is part of every protocol id, topic and signature, so nodes of different networks
	// ignore each other. 1 to 32 characters of [a-z0-9-]; default main.
	Name string `toml:"name"`

	// Listen lists 1 to 16 multiaddrs to listen on: /ip4 or /ip6 with /tcp/PORT or /udp/PORT/quic-v1. Port 0 picks a free
	// port. Default: port 4747 on all interfaces over TCP and QUIC; in profile local, free ports on loopback. For
	// browsers, add addresses with /tcp/PORT/ws, /tcp/PORT/wss, /udp/PORT/quic-v1/webtransport or /udp/PORT/webrtc-direct.
	// WebSocket needs a TCP port of its own; the UDP transports can share one.
	Listen []string `toml:"listen"`

	// TLSCert and TLSKey are the PEM files of the certificate chain and private key for /wss addresses, relative to the data
	// directory. Default none. A renewed certificate is used within a minute.
	TLSCert string `toml:"tls_cert"`
	TLSKey  string `toml:"tls_key"`

	// ListenStrict makes it an error if any listen address cannot be bound. If false, such an address is skipped with a
	// warning, unless no address is left. Default true, because libp2p would skip it silently.
	ListenStrict bool `toml:"listen_strict"`

	// Announce lists multiaddrs, without /p2p/, to advertise instead of the detected ones. Use it when a NAT or container
	// host forwards a port to this node. The node then considers itself reachable. At most 16; default none.
	Announce []string `toml:"announce"`

	// AnnounceAdd lists multiaddrs to advertise in addition to the detected ones. If one of them is not private, the node
	// considers itself reachable. At most 16; default none.
	AnnounceAdd []string `toml:"announce_add"`

	// NoAnnounce lists IP prefixes that are never advertised, such as 10.0.0.0/8. At most 64; default none, or in profile
	// wan the private, loopback and link-local prefixes. Shorten that list for a WAN that uses such addresses.
	NoAnnounce []string `toml:"no_announce"`

	// Relay controls whether peers can reach this node through circuit relays. auto, the default, uses relays unless the
	// node is known to be directly reachable; only uses them from the start, for a node that is known to be unreachable; off
	// neither accepts nor dials relayed connections. Profile local requires off.
	Relay string `toml:"relay"`

	// RelayService makes this node relay connections between members, with no limit on duration or bytes. Enable it on a
	// publicly reachable node. Default false. The relay carries all traffic of each relayed connection in both directions,
	// and grants up to MaxPeers reservations. It also serves AutoNAT v1, which other libp2p programs use to test their
	// reachability.
	RelayService bool `toml:"relay_service"`

	// HolePunching upgrades relayed connections to direct ones where the NATs allow it. Default true; false in profile
	// local.
	HolePunching bool `toml:"hole_punching"`

	// Bootstrap lists the nodes to join the network through, each as HOST:PORT or a multiaddr. With /p2p/, only that peer is
	// accepted at the address; without it, every address of the name is tried. They are retried indefinitely.
	// At most 256; default none, for the first node of a network or one that finds its peers by mDNS.
	Bootstrap []string `toml:"bootstrap"`

	// Authorities lists the peer ids of the nodes whose access lists define who may join. At most 16; default none, which
	// makes the network open to anyone. All nodes of a network must list the same authorities, except while one is being
	// replaced by a successor that it has named.
	Authorities []string `toml:"authorities"`

	// Topics lists the state topics to join: 1 to 16 names, each 1 to 32 characters of [a-z0-9-]; default main. The first is
	// used when a request names no topic. Every node also joins the topic members. A node keeps the whole state of each
	// topic in memory.
	Topics []string `toml:"topics"`

	// MDNS enables peer discovery on the local link by multicast DNS. Default true in profile lan, otherwise false. Profile
	// local does not allow it, because no traffic may leave the machine.
	MDNS bool `toml:"mdns"`

	// UPnP asks the gateway to forward the listen ports, by UPnP or NAT-PMP. Default true; false in profile local.
	UPnP bool `toml:"upnp"`

	// Coordinates makes this node compute and publish a network coordinate, from which any member can estimate the round-trip
	// time between two members that have one (p2pnode rtt). It costs one small probe of a connected peer every 2s, and at most
	// one update a minute after the first minute. Default false.
	Coordinates bool `toml:"coordinates"`

	// MaxPeers is the number of connections above which the least useful ones are closed. LowPeers to 10,000; default 64
	// (guess). Inbound connections are limited to twice this number; one public address may use a third of that limit, and
	// one subnet (IPv4 /24, IPv6 /48) two thirds. An idle connection costs about 5 B/s (libp2p keep-alives, measured), and
	// 16 connections cost 2 to 3 MiB of memory (measured on idle hosts with the DHT).
	MaxPeers int `toml:"max_peers"`

	// LowPeers is the number of connections that remain after trimming. 1 to MaxPeers; default 16, twice the degree of the
	// overlay.
	LowPeers int `toml:"low_peers"`
}

// MembershipConfig is the section [membership], which tunes failure detection.
type MembershipConfig struct {
	// BeatInterval is the time between heartbeats (beats) to each neighbour. 200ms to 10s; default 700ms, which detects a
	// failure in about 2 s and costs 0.7 KB/s (measured in simulation). Raising it saves traffic and delays detection
	// proportionally.
	BeatInterval time.Duration `toml:"beat_interval"`

	// BeatBudget is the bandwidth for relaying other members' heartbeats, in bytes per second. 32 to 1,048,576; default 256,
	// a sixth of an idle node's outgoing traffic; Quiet sets it to 32. A member that fails together with all its neighbours
	// is detected after three relay periods. A period is members x 87 B / BeatBudget, at least 5s, and up to a third longer
	// in large networks. Raising the budget on all nodes shortens it.
	BeatBudget int `toml:"beat_budget"`

	// Quiet reduces the traffic and wake-ups of an idle node at the cost of slower failure detection, for metered links and
	// battery-powered machines. Default false. A quiet node sends heartbeats every 3s (or BeatInterval, if longer) to 3 to 6
	// neighbours instead of 4 to 8, and runs anti-entropy every minute (or Gossip.AntiEntropy, if longer). It slows down the
	// gossipsub heartbeat, heartbeat relaying and peer exchange, and trims connections above 16 (or MaxPeers, if lower).
	// Rumors are still forwarded immediately. A crashed process, whose machine refuses connections, is declared dead in 1 to
	// 5 s instead of 1 s. A silent machine is suspected after 9 s and declared dead after 16 s, instead of 2 and 5 s
	// (measured in virtual time). Nodes of one network may differ in this setting, because each node signs its own interval
	// and is monitored accordingly.
	Quiet bool `toml:"quiet"`

	// PhiSuspect is the phi (suspicion level) above which a silent member is accused. 1 to 100; default 8, as in Cassandra,
	// which with regular heartbeats is exactly three intervals. Each further interval adds 4 to phi, so raising the
	// threshold by 4 waits one interval longer. Values below 8 speed up detection only for members whose heartbeats have
	// jitter.
	PhiSuspect float64 `toml:"phi_suspect"`

	// SuspicionMin is the minimum time an accused member has to refute the accusation before it is declared dead. 2.5s to
	// 10m; default 2.5s. Profiles local and lan use 200ms instead if the member's port refuses connections from both the
	// accusers and this node. Raising it tolerates slower members but detects dead ones later.
	SuspicionMin time.Duration `toml:"suspicion_min"`

	// ForgetAfter is how long the state of a dead or departed member is kept. 1m to 720h, which is the length of the
	// quarantine that follows; default 24h. Except in an open wan network, this node's own downtime does not count, and the state
	// stays for as long as it has shared keys that no node has adopted: see StateConfig.Keep.
	ForgetAfter time.Duration `toml:"forget_after"`

	// MaxClockSkew is the wall-clock difference at which the node warns. 1s to 24h; default 60s. Clock skew never loses or
	// rejects a write. Raising the limit hides warnings about wrong displayed times and keys that expire early or late.
	MaxClockSkew time.Duration `toml:"max_clock_skew"`
}

// GossipConfig is the section [gossip].
type GossipConfig struct {
	// MeshSize is gossipsub's D: the number of peers to which each topic's rumors are pushed. 2 to 12; default 6 (gossipsub
	// v1.1). Each increment costs one more copy of every rumor; in small networks it adds robustness, not speed.
	MeshSize int `toml:"mesh_size"`

	// AntiEntropy is the maximum interval between state comparisons with a peer. 1s to 10m; default 10s (guess: it is a
	// fallback, because the node syncs immediately with a neighbour whose heartbeat shows different state). While the
	// heartbeats of enough neighbours show identical state, they count as comparisons, and the node syncs with another peer
	// only about once a minute.
	AntiEntropy time.Duration `toml:"anti_entropy"`

	// Mode selects how changes reach and leave this node: push-pull or pull; default push-pull, which an empty value also
	// selects. With push-pull, rumors push each change at once, and anti-entropy repairs what they miss. With pull, the node
	// joins no gossipsub topic and relies on anti-entropy. That saves the duplicates of rumors, but each hop takes about two
	// heartbeat intervals, also for news of failures. Nodes of one network may differ in this setting.
	Mode string `toml:"mode"`
}

// StateConfig is the section [state].
type StateConfig struct {
	// TombstoneTTL is how long this node keeps the tombstones of its own deletions. 1m to 8760h; default 168h. A replica
	// that was offline for longer needs a full snapshot. Each tombstone costs the bytes of its key until it expires.
	TombstoneTTL time.Duration `toml:"tombstone_ttl"`

	// MaxMemory is the memory budget for the state of all members, in MiB. 4 to 65,536; default 256, enough for about
	// 700,000 small keys; 16 in profile wan, enough for about 3,500 nodes with little state. The p2pnode command defaults
	// to 256 in profile wan too if Network.Authorities is set, and lowers the default to a quarter of a container's memory
	// limit, but not below 16. When the budget is full, new owners are rejected, and an established owner evicts those that
	// have been known for less than half as long. In an open network, anyone who can connect can make the node use the
	// whole budget.
	MaxMemory int `toml:"max_memory"`

	// History is the number of previous values kept in memory for each key, for state history and state revert. 1 to 64;
	// default 8 (guess). The history of a topic takes at most 4 MiB.
	History int `toml:"history"`

	// Keep makes this node adopt the shared keys of dead or departed members, so that the keys outlive their writer. It
	// adopts at most a quarter of its quota per topic, and nothing while more than half of MaxMemory is used. Default
	// true; false in profile wan, where it would also preserve keys written by unknown nodes indefinitely. The p2pnode
	// command defaults to true in profile wan if Network.Authorities is set.
	Keep bool `toml:"keep"`

	// KeepAfter is how long a member must have been dead or departed before its keys are adopted. 1s to 360h, or 0 for the
	// default of 1h (guess: longer than a reboot). It is capped at half of Membership.ForgetAfter.
	KeepAfter time.Duration `toml:"keep_after"`
}

// BroadcastConfig is the section [broadcast].
type BroadcastConfig struct {
	// Retention is how long this node's events stay available to subscribers that start late or are disconnected. 10s to 24h,
	// or 0 for the default of 10m (guess: it outlasts a reboot or a short partition). Events are dropped earlier if the node
	// sends more than 256 KiB of them in that time.
	Retention time.Duration `toml:"retention"`

	// From lists the peer ids whose events are delivered on this node, in addition to its own. At most 256; default none, which
	// delivers the events of all members. Set it in an open network, where anyone can send events.
	From []string `toml:"from"`
}

// ConsensusConfig is the section [consensus], which sets up the voter group behind locks and total-order broadcast.
type ConsensusConfig struct {
	// Voters lists the peer ids of the nodes that found the group. At most 7; use 3 or 5. Default none, which turns
	// consensus off. The list must be the same on those nodes, and founding needs them all. Every other node that uses the
	// group needs it too, to learn the present voters. Editing it does not change a founded group: use p2pnode consensus add
	// and remove.
	Voters []string `toml:"voters"`

	// Clients lists the peer ids that a voter lets take locks and send total-order events in an open network, in addition to
	// the voters. At most 256; default none. Any peer may read. In profile local every peer is a client, and with
	// Network.Authorities every member is.
	Clients []string `toml:"clients"`

	// Topic is the state topic on which the voters publish the leader, the lock holders and the records. It must be the same
	// on all nodes. Default empty, which means the first of Network.Topics.
	Topic string `toml:"topic"`

	// ElectionTimeout is how long a voter waits for a silent leader before it starts an election; the failure detector can
	// start one sooner. 200ms to 6s; default 1s, as in etcd, and 3s in profile wan. It should be the same on all nodes and at
	// least ten round trips between voters. Requests fail after five times as long without a leader.
	ElectionTimeout time.Duration `toml:"election_timeout"`
}

// WorkConfig is the section [work].
type WorkConfig struct {
	// Enabled makes this node work on jobs. Default false; true in profile local. Any node can submit jobs regardless of
	// this setting.
	Enabled bool `toml:"enabled"`

	// Threads is the number of ranges searched in parallel. 0 to 1,024; default 0, which means one less than the number of
	// cores, but at least one.
	Threads int `toml:"threads"`

	// Submitters lists the peer ids whose jobs this node works on, in addition to its own. At most 256; default none. In
	// profile local the node accepts jobs from any submitter.
	Submitters []string `toml:"submitters"`

	// Programs are the programs that exec jobs may run on this node. At most 64; default none. Only config.toml can set them,
	// as tables [[work.program]].
	Programs []ProgramConfig `toml:"program"`
}

// APIConfig is the section [api].
type APIConfig struct {
	// Listen is the address of the HTTP API: "unix:" for a socket with mode 0600 at the default path (see Paths),
	// "unix:PATH" for a socket elsewhere, "tcp://127.0.0.1:PORT" for a loopback port, "https://HOST:PORT" for remote access,
	// or "off". Default "unix:". A socket path can be at most 107 bytes.
	Listen string `toml:"listen"`

	// TokenFile is the path, relative to the data directory, of the file of tokens accepted over TCP. Each line is
	// NAME:SCOPE:SHA256, where SCOPE is read, write or admin. Default none; required with tcp and https. It is read at
	// startup.
	TokenFile string `toml:"token_file"`

	// TLSCert and TLSKey are the PEM files of the https certificate chain and its private key, relative to the data
	// directory. Default none. They are read at startup.
	TLSCert string `toml:"tls_cert"`
	TLSKey  string `toml:"tls_key"`
}

// MetricsConfig is the section [metrics].
type MetricsConfig struct {
	// Listen is the HOST:PORT on which /metrics, /livez and /readyz are served without authentication, for monitoring and
	// probes. The listener keeps at most 64 connections and closes the oldest to accept another. Default none: these routes
	// are served only by the API.
	Listen string `toml:"listen"`
}

// LogConfig is the section [log]. Logs go to stderr.
type LogConfig struct {
	// Level is the minimum level that is logged: debug, info, warn or error; default info. libp2p, pubsub and the DHT log only
	// errors, except at level debug, which includes all their messages. The environment variable GOLOG_LOG_LEVEL overrides that for
	// single subsystems, as in GOLOG_LOG_LEVEL=dht=debug.
	Level string `toml:"level"`

	// Format is text or json; default text. With json, changes of a member's status are logged instead of printed.
	Format string `toml:"format"`
}

// DefaultConfig returns the default configuration of a profile. An unknown profile gets the defaults of lan, and Validate
// reports it.
func DefaultConfig(profile string) Config {
	c := Config{
		Profile: profile,
		Node:    NodeConfig{Tags: map[string]string{}, IdentityFile: "identity.key"},
		Network: NetworkConfig{
			Name: "main",
			Listen: []string{
				"/ip4/0.0.0.0/tcp/4747", "/ip4/0.0.0.0/udp/4747/quic-v1",
				"/ip6/::/tcp/4747", "/ip6/::/udp/4747/quic-v1",
			},
			ListenStrict: true,
			Announce:     []string{},
			AnnounceAdd:  []string{},
			NoAnnounce:   []string{},
			Relay:        RelayAuto,
			HolePunching: true,
			Bootstrap:    []string{},
			Authorities:  []string{},
			Topics:       []string{"main"},
			MDNS:         true,
			UPnP:         true,
			MaxPeers:     64,
			LowPeers:     16,
		},
		Membership: MembershipConfig{
			BeatInterval: 700 * time.Millisecond,
			BeatBudget:   256,
			PhiSuspect:   8,
			SuspicionMin: 2500 * time.Millisecond,
			ForgetAfter:  24 * time.Hour,
			MaxClockSkew: time.Minute,
		},
		Gossip:    GossipConfig{MeshSize: 6, AntiEntropy: 10 * time.Second, Mode: GossipPushPull},
		State:     StateConfig{TombstoneTTL: 168 * time.Hour, MaxMemory: 256, History: 8, Keep: true, KeepAfter: time.Hour},
		Broadcast: BroadcastConfig{Retention: 10 * time.Minute, From: []string{}},
		Consensus: ConsensusConfig{Voters: []string{}, Clients: []string{}, ElectionTimeout: time.Second},
		Work:      WorkConfig{Submitters: []string{}, Programs: []ProgramConfig{}},
		API:       APIConfig{Listen: "unix:"},
		Log:       LogConfig{Level: "info", Format: "text"},

		Handlers: []handler.Config{},
	}
	switch profile {
	case ProfileLocal:
		c.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"}
		c.Network.MDNS, c.Network.UPnP = false, false
		c.Network.Relay, c.Network.HolePunching = RelayOff, false
		c.Work.Enabled = true
	case ProfileWAN:
		c.Network.MDNS = false
		c.Network.NoAnnounce = slices.Clone(privatePrefixes[:])
		c.State.Keep, c.State.MaxMemory = false, 16
		c.Consensus.ElectionTimeout = 3 * time.Second
	}
	return c
}

// IdentityPath returns the path of the identity file.
func (c *Config) IdentityPath() string { return c.InDataDir(c.Node.IdentityFile) }

// InDataDir resolves a path from the configuration against the data directory. Absolute and empty paths are returned
// unchanged.
func (c *Config) InDataDir(file string) string {
	if file == "" || filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(c.DataDir, file)
}

// The settings applied by MembershipConfig.Quiet. Each heartbeat on each stream costs one packet and half an
// acknowledgement, 130 bytes on the wire (measured).
const (
	// quietBeats is the heartbeat interval. A heartbeat is late after 5/4 intervals, and a refused connection then counts
	// immediately. Detecting a crash thus takes 3.75 s plus the time to reach a quorum, under 5 s in total.
	quietBeats = 3 * time.Second
	// quietNeighbours is enough for a quorum, and is the smallest degree that keeps a random graph connected.
	quietNeighbours = 3
	// quietBudget is the minimum budget for relaying heartbeats, in bytes per second.
	quietBudget = 32
	// quietAntiEntropy can be long because rumors and the fingerprints in heartbeats miss almost nothing.
	quietAntiEntropy = time.Minute
	// quietHeartbeat is the gossipsub heartbeat, which delays mesh changes. It sends nothing while the mesh is complete.
	quietHeartbeat = 5 * time.Second
	// quietExchange is the peer exchange interval, which tracks churn. Exchanges run sooner while the node is short of
	// neighbours.
	quietExchange = 5 * time.Minute
	// quietLowPeers and quietMaxPeers limit inbound connections, each of which costs keep-alives. The overlay needs 8.
	quietLowPeers = 10
	quietMaxPeers = 16
)

// applyQuiet lengthens the periodic intervals, but keeps any that are already longer.
func applyQuiet(cfg *replica.Config) {
	cfg.Liveness.BeatInterval = max(cfg.Liveness.BeatInterval, quietBeats)
	cfg.Liveness.BeatBudget = quietBudget
	cfg.Neighbours = quietNeighbours
	cfg.AntiEntropy = max(cfg.AntiEntropy, quietAntiEntropy)
}
