// This file holds the configuration types, which declare every setting, and the settings of quiet mode.

package node

import (
	"path/filepath"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/service"
	"github.com/p2pnode/p2pnode/node/handler"
)

// A profile is a set of defaults for one kind of environment. The tags of Config show the differences.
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

// Config is the configuration of a node. It mirrors config.toml: each section is a table and each toml tag is a key, which
// can also be set in the environment as P2PNODE_SECTION_KEY. Start from DefaultConfig: the zero Config is not valid.
//
// The other tags of a field declare the setting. DefaultConfig, Validate, the flags, the generated config.toml and the manual are
// derived from them:
//
//	default     the value, with commas between the items of a list; without it, zero or empty
//	local, wan  the default in that profile, if it differs
//	range       the inclusive bounds of a number or a duration, or of the length of a list
//	choices     the allowed values
//	zero        the zero value is allowed too, and means the value of the tag default
//	unit        MiB or B/s for a size; peer for a list of peer ids
//	reload      a running node can apply a change
//	flag, help  the flag of p2pnode run, and one line for that flag and for config.toml
type Config struct {
	// Profile selects the defaults of all other settings. A local node also accepts jobs, handler triggers and requests to its voter
	// from any member.
	Profile string `toml:"profile" choices:"local,lan,wan" default:"lan" flag:"profile" help:"set of defaults for all other settings"`

	Node       NodeConfig       `toml:"node"`
	Network    NetworkConfig    `toml:"network"`
	Membership MembershipConfig `toml:"membership"`
	Gossip     GossipConfig     `toml:"gossip"`
	State      StateConfig      `toml:"state"`
	Broadcast  BroadcastConfig  `toml:"broadcast"`
	Consensus  ConsensusConfig  `toml:"consensus"`
	Catalog    CatalogConfig    `toml:"catalog"`
	Work       WorkConfig       `toml:"work"`
	API        APIConfig        `toml:"api"`
	DNS        DNSConfig        `toml:"dns"`
	Consul     ConsulConfig     `toml:"consul"`
	Metrics    MetricsConfig    `toml:"metrics"`
	Log        LogConfig        `toml:"log"`

	// Handlers run programs on broadcast events, queries, member changes and state changes. At most 32; default none. Only
	// config.toml can set them, as tables [[handler]].
	Handlers []handler.Config `toml:"handler" reload:"true"`

	// Services are the instances that this node offers, besides those registered at run time; default none. Only config.toml can set
	// them, as tables [[service]].
	Services []service.Definition `toml:"service" reload:"true"`

	// DataDir is the path of the data directory, which holds the identity, the state and the lock file. It is set by --home
	// or P2PNODE_HOME and is not a key of config.toml, because it determines where that file is. New resolves a relative
	// path against the working directory, and creates a missing directory with mode 0700.
	//
	// If it is empty, as in DefaultConfig, the node runs in memory. It then starts without state, and with a new identity
	// unless Node.IdentityFile is an absolute path. Handlers, consensus and stored consumers are not available.
	DataDir string `toml:"-"`

	// Explicit lists settings, by keys such as "state.max_memory", that Effective must not adjust although they have the values
	// of DefaultConfig.
	Explicit []string `toml:"-"`
}

// NodeConfig is the section [node].
type NodeConfig struct {
	// Name is the display name that other nodes show for this node. At most 64 bytes of printable text without spaces; empty means
	// the host name. Names need not be unique; only peer ids are.
	Name string `toml:"name" flag:"name" help:"name shown to other members; empty: the host name"`

	// Tags are labels that are published to all members and can be used to select nodes. A name is 1 to 32 characters of [a-z0-9_-];
	// all names and values together take at most 512 bytes (guess: the whole set is sent when one tag changes). The tags work, relay
	// and trusts are reserved: they follow work.enabled, network.relay_service and network.authorities. Changes made with p2pnode
	// tags override this setting until p2pnode tags reset.
	Tags map[string]string `toml:"tags" reload:"true" flag:"tag" help:"labels advertised to all members, at most 512 bytes in total"`

	// IdentityFile is the path of the Ed25519 key file, relative to the data directory. It may also be a PEM file from
	// "openssl genpkey -algorithm ed25519", or hold the base64 text of kubo's Identity.PrivKey.
	IdentityFile string `toml:"identity_file" default:"identity.key" help:"relative to the data directory"`
}

// NetworkConfig is the section [network].
type NetworkConfig struct {
	// Name identifies the network. It is part of every protocol id, topic and signature, so nodes of different networks ignore each
	// other. 1 to 32 characters of [a-z0-9-]. If it is not set, a node uses the name that its data directory remembers. To go
	// back to main in Go, list network.name in Config.Explicit.
	Name string `toml:"name" default:"main" flag:"network" help:"name of the network to join, which the node then remembers; nodes of other networks are ignored"`

	// Listen lists the multiaddrs to listen on: /ip4 or /ip6 with /tcp/PORT or /udp/PORT/quic-v1. Port 0 picks a free port. For
	// browsers, add addresses with /tcp/PORT/ws, /tcp/PORT/wss, /udp/PORT/quic-v1/webtransport or /udp/PORT/webrtc-direct. WebSocket
	// needs a TCP port of its own; the UDP transports can share one.
	Listen []string `toml:"listen" range:"1 to 16" default:"/ip4/0.0.0.0/tcp/4747,/ip4/0.0.0.0/udp/4747/quic-v1,/ip6/::/tcp/4747,/ip6/::/udp/4747/quic-v1" local:"/ip4/127.0.0.1/tcp/0,/ip4/127.0.0.1/udp/0/quic-v1" flag:"listen" help:"HOST[:PORT] or multiaddrs to listen on, also /ws, /wss, /webtransport or /webrtc-direct for browsers"`

	// TLSCert and TLSKey are the PEM files of the certificate chain and private key for /wss addresses, relative to the data
	// directory. A renewed certificate is used within a minute.
	TLSCert string `toml:"tls_cert" help:"PEM certificate chain; required to listen on /wss"`
	TLSKey  string `toml:"tls_key" help:"PEM private key; required to listen on /wss"`

	// ListenStrict makes it an error if any listen address cannot be bound. If false, such an address is skipped with a warning,
	// unless no address is left.
	ListenStrict bool `toml:"listen_strict" default:"true" help:"fail if any listen address cannot be bound"`

	// Address selects the address under which this node appears in invites, services, DNS and the member list: an IP
	// address, the name of an interface, or an IP prefix such as 10.8.0.0/24. It is advertised even if NoAnnounce covers
	// it. By default the node uses the local address of its connections to members, or else that of the default route.
	Address string `toml:"address" flag:"node-address" help:"IP address, interface or CIDR under which this node and its services are listed; empty: automatic"`

	// Announce lists multiaddrs, without /p2p/, to advertise instead of the detected ones. Use it when a NAT or container host
	// forwards a port to this node. The node then considers itself reachable.
	Announce []string `toml:"announce" range:"0 to 16" flag:"announce" help:"HOST[:PORT] or multiaddrs to advertise instead of the detected ones"`

	// AnnounceAdd lists multiaddrs to advertise in addition to the detected ones. If one of them is not private, the node considers
	// itself reachable.
	AnnounceAdd []string `toml:"announce_add" range:"0 to 16" flag:"announce-add" help:"HOST[:PORT] or multiaddrs to advertise in addition to the detected ones"`

	// NoAnnounce lists IP prefixes that are never advertised, such as 10.0.0.0/8. Profile wan lists the private, loopback and
	// link-local prefixes of the IANA special-purpose registries. Shorten that list for a WAN that uses such addresses.
	// In that profile, the node dials a private address within these prefixes only if it is in its own network.
	NoAnnounce []string `toml:"no_announce" range:"0 to 64" wan:"10.0.0.0/8,100.64.0.0/10,127.0.0.0/8,169.254.0.0/16,172.16.0.0/12,192.168.0.0/16,::1/128,fc00::/7,fe80::/10" flag:"no-announce" help:"IP prefixes that are never advertised, such as 10.0.0.0/8"`

	// Relay controls whether peers can reach this node through circuit relays. auto uses relays unless the node is known to be
	// directly reachable; only uses them from the start, for a node that is known to be unreachable; off neither accepts nor dials
	// relayed connections. With auto, a node with a public address also relays for the other members, within limits, unless the network
	// is open. Profile local requires off.
	Relay string `toml:"relay" choices:"auto,only,off" default:"auto" local:"off" flag:"relay" help:"whether peers may reach this node through relays"`

	// RelayService makes this node relay connections between members, with no limit on duration or bytes. Enable it on a node that
	// they can all reach. The relay carries all traffic of each relayed connection in both directions, and grants up to MaxPeers
	// reservations. It also serves AutoNAT v1, which other libp2p programs use to test their reachability.
	RelayService bool `toml:"relay_service" flag:"relay-service" help:"act as a relay for other members; they must be able to reach this node"`

	// StaticRelays lists the multiaddrs, with /p2p/, of up to 4 libp2p relays at which this node always keeps a reservation. They
	// need not be members. Addresses through them are advertised even if NoAnnounce covers them. Invites carry the list, and a
	// node without a list of its own uses that of its invite.
	StaticRelays []string `toml:"static_relays" range:"0 to 256" flag:"static-relay" help:"multiaddrs of libp2p relays through which peers can reach this node"`

	// Rendezvous lists the multiaddrs, with /p2p/, of up to 16 servers of a standard Kademlia DHT, such as that of IPFS. The node
	// announces itself there and looks up the other members. It needs a private network. Anyone who knows the network's name and
	// authority can then list the members' peer IDs and addresses.
	Rendezvous []string `toml:"rendezvous" range:"0 to 256" flag:"rendezvous" help:"multiaddrs of DHT servers through which the members of a private network meet"`

	// HolePunching upgrades relayed connections to direct ones where the NATs allow it.
	HolePunching bool `toml:"hole_punching" default:"true" local:"false" help:"upgrade relayed connections to direct ones"`

	// Bootstrap lists the nodes to join the network through, each as p2pnode id --addrs prints it. A plain multiaddr or HOST:PORT
	// needs Secret or a grant. With /p2p/, only that peer is
	// accepted at the address; without it, every address of the name is tried. They are retried indefinitely. Leave it empty on the
	// first node of a network or one that finds its peers by mDNS. Comments after # are ignored. Addresses that a node cannot dial
	// are skipped with a warning, unless there is no other.
	Bootstrap []string `toml:"bootstrap" range:"0 to 256" reload:"true" flag:"bootstrap" help:"nodes to join through: addresses from 'p2pnode id --addrs', multiaddrs or HOST[:PORT]"`

	// Authorities lists the peer ids of the nodes whose access lists define who may join. With an empty list, Secret and Open decide
	// that. All nodes of a network must list the same authorities, except while one is being replaced by a successor that it has
	// named.
	Authorities []string `toml:"authorities" range:"0 to 16" unit:"peer" flag:"authority" help:"peer IDs of the nodes that manage the access list; empty: the remembered ones, if any"`

	// Private makes this node the authority of a new private network, unless it already has a configured or stored authority, or an invite.
	// A node remembers its authorities and the network's name until p2pnode access leave.
	Private bool `toml:"private" flag:"private" help:"start a private network with this node as its authority"`

	// Secret admits this node to a network without authorities, and admits the nodes that have it too. Set it for a fleet that meets
	// by mDNS or by a name that lists all nodes; a printed address carries the secret by itself. It is a passphrase of at least 16
	// characters, an address from p2pnode id --addrs, or @FILE for a file that holds either. Any peer can guess a passphrase offline,
	// so make a random one. In a configuration file, FILE is relative to that file. A node remembers its network's secret, and then
	// ignores any other until p2pnode access leave.
	Secret string `toml:"secret" help:"passphrase that the nodes of a network without authorities share, or @FILE"`

	// Open lets anyone on the Internet join a network without authorities through this node, and so read, overwrite and delete
	// all its keys. Without it, the node maps no port, and accepts only the peers that have the network's secret or a
	// grant. No member of an open network trusts the others, and this node has a lower default of State.MaxMemory. It has no effect
	// in a private network.
	Open bool `toml:"open" flag:"open" help:"let anyone on the Internet join, read and write a network without authorities"`

	// Invite is a token from p2pnode access invite, or @FILE for a file that holds one. It supplies the network's name, its authorities
	// and addresses, and makes this node a member. It may stay set afterwards. P2PNODE_INVITE sets it too.
	Invite string `toml:"invite" flag:"invite" help:"token with which to join a private network, or @FILE; also P2PNODE_INVITE"`

	// Link is what p2pnode link prints, or @FILE for a file that holds it. It supplies the network's name and authorities, and adds
	// its topic and addresses to Topics and Bootstrap; the topic replaces the default. The node becomes a reader of that topic,
	// unless it is a member of the network. P2PNODE_LINK sets it too.
	Link string `toml:"link" flag:"link" help:"link from 'p2pnode link', or @FILE: read its topic; also P2PNODE_LINK"`

	// Topics lists the state topics to join, each 1 to 32 characters of [a-z0-9-]. The first is used when a request names no topic.
	// Every node also joins the topic members. A node keeps the whole state of each topic in memory.
	Topics []string `toml:"topics" range:"1 to 16" default:"main" reload:"true" flag:"topic" help:"state topics to join; the first is the default"`

	// MDNS enables peer discovery on the local link by multicast DNS. Profile local does not allow it, because no traffic may leave
	// the machine. Unless this is set explicitly, mDNS is not used in a network that has the default name and no authority, nor by a
	// node that has entered its network by a Link.
	MDNS bool `toml:"mdns" default:"true" local:"false" wan:"false" help:"discover nodes on the local network, if the network has a name of its own or an authority"`

	// UPnP asks the gateway to forward the listen ports, by UPnP or NAT-PMP. Unless this is set explicitly, that is done only in a
	// private network, or with Open.
	UPnP bool `toml:"upnp" default:"true" local:"false" help:"request port mappings from the NAT gateway, if the network is private or network.open is set"`

	// Coordinates makes this node compute and publish a network coordinate, from which any member can estimate the round-trip time
	// between two members that have one (p2pnode rtt). It costs one small probe of a connected peer every 2s, and at most one update
	// a minute after the first minute.
	Coordinates bool `toml:"coordinates" flag:"coordinates" help:"measure and publish a network coordinate, for p2pnode rtt"`

	// MaxPeers is the number of connections above which the least useful ones are closed. The default is a guess. Inbound
	// connections are limited to twice this number; one public address may use a third of that limit, and one subnet (IPv4 /24, IPv6
	// /48) two thirds. An idle connection costs about 5 B/s (libp2p keep-alives, measured), and 16 connections cost 2 to 3 MiB of
	// memory (measured on idle hosts with the DHT).
	MaxPeers int `toml:"max_peers" range:"1 to 10000" default:"64" help:"start closing connections above this number"`

	// LowPeers is the number of connections that remain after trimming, at most MaxPeers. The default is twice the degree of the
	// overlay.
	LowPeers int `toml:"low_peers" range:"1 to 10000" default:"16" help:"stop closing connections at this number"`

	// MaxReaders is the number of non-members to which this node serves the published topics, in addition to MaxPeers. It
	// sends further ones to other members. The node also serves this many admitted subscribers that are not nodes, and disconnects
	// further ones; with 0 they count towards MaxPeers. One public subnet (IPv4 /24, IPv6 /48) may have 32. The default is a guess.
	MaxReaders int `toml:"max_readers" range:"0 to 10000" default:"512" help:"readers and subscribers to serve at once"`

	// ReaderRate is what all readers together get from this node each second, in MiB. Changes may use seven eighths of it, and
	// beyond that they are dropped. Syncs get what the changes leave. The default is a guess.
	ReaderRate int `toml:"reader_rate" range:"1 to 1024" unit:"MiB" default:"32" help:"traffic per second for all readers"`
}

// MembershipConfig is the section [membership], which tunes failure detection.
type MembershipConfig struct {
	// BeatInterval is the time between heartbeats (beats) to each neighbour. The default detects a failure in about 2 s and costs
	// 0.7 KB/s (measured in simulation). Raising it saves traffic and delays detection proportionally.
	BeatInterval time.Duration `toml:"beat_interval" range:"200ms to 10s" default:"700ms" help:"time between heartbeats"`

	// BeatBudget is the bandwidth for relaying other members' heartbeats, in bytes per second. The default is a sixth of an idle
	// node's outgoing traffic; Quiet sets it to 32. Unless many fail at once, a member that fails together with all its neighbours
	// is detected after three relay periods. A period is members x 87 B / BeatBudget, at least 5s, and up to a third longer in large
	// networks. Raising the budget on all nodes shortens it.
	BeatBudget int `toml:"beat_budget" range:"32 to 1048576" unit:"B/s" default:"256" help:"bandwidth for relaying other members' heartbeats, the same on all nodes"`

	// Quiet reduces the traffic and wake-ups of an idle node at the cost of slower failure detection, for metered links and
	// battery-powered machines. A quiet node sends heartbeats every 3s (or BeatInterval, if longer) to 3 to 6 neighbours instead of
	// 4 to 8, and runs anti-entropy every minute (or Gossip.AntiEntropy, if longer). It slows down the gossipsub heartbeat,
	// heartbeat relaying and peer exchange, and trims connections above 16 (or MaxPeers, if lower). Rumors are still forwarded
	// immediately. A crashed process, whose machine refuses connections, is declared dead in 1 to 5 s instead of 1 s. A silent
	// machine is suspected after 9 s and declared dead after 16 s, instead of 2 and 5 s (measured in virtual time). Nodes of one
	// network may differ in this setting, because each node signs its own interval and is monitored accordingly.
	Quiet bool `toml:"quiet" flag:"quiet-node" help:"reduce idle traffic at the cost of slower failure detection"`

	// PhiSuspect is the phi (suspicion level) above which a silent member is accused. The default is Cassandra's, which with regular
	// heartbeats is exactly three intervals. Each further interval adds 4 to phi, so raising the threshold by 4 waits one interval
	// longer. Values below 8 speed up detection only for members whose heartbeats have jitter.
	PhiSuspect float64 `toml:"phi_suspect" range:"1 to 100" default:"8" help:"phi above which a silent member is suspected"`

	// SuspicionMin is the minimum time an accused member has to refute the accusation before it is declared dead. A trusted
	// network uses 200ms instead if the member's port refuses connections from both the accusers and this node. Raising it tolerates
	// slower members but detects dead ones later.
	SuspicionMin time.Duration `toml:"suspicion_min" range:"2.5s to 10m" default:"2.5s" help:"minimum time for a suspect to refute"`

	// ForgetAfter is how long the state of a dead or departed member is kept. The maximum is the length of the quarantine that
	// follows. This node's own downtime does not count, and the state stays for as long as it has shared keys that no node has
	// adopted, unless StateConfig.Keep is false on an open node.
	ForgetAfter time.Duration `toml:"forget_after" range:"1m to 720h" default:"24h" help:"time until a dead member's state is dropped"`

	// MaxClockSkew is the wall-clock difference at which the node warns, and stops deleting keys and invites by its own
	// clock. Clock skew never rejects a write. Keys can expire early by up to this limit.
	MaxClockSkew time.Duration `toml:"max_clock_skew" range:"1s to 24h" default:"1m" help:"clock difference that triggers a warning"`
}

// GossipConfig is the section [gossip].
type GossipConfig struct {
	// MeshSize is gossipsub's D: the number of peers to which a rumor is forwarded. It applies only to peers
	// outside the push trees; other changes travel along those trees. The default is that of gossipsub v1.1. Each increment costs one
	// more copy of every such rumor; in small networks it adds robustness, not speed.
	MeshSize int `toml:"mesh_size" range:"2 to 12" default:"6" help:"size of the gossipsub mesh, for the topic members and for peers outside the push trees"`

	// AntiEntropy is the maximum interval between state comparisons with a peer. The default is a guess: it is a fallback, because
	// the node syncs immediately with a neighbour whose heartbeat shows different state. While the heartbeats of enough neighbours
	// show identical state, they count as comparisons, and the node syncs with another peer only about once a minute.
	AntiEntropy time.Duration `toml:"anti_entropy" range:"1s to 10m" default:"10s" help:"maximum interval between state comparisons"`

	// Mode selects how changes reach and leave this node. With push-pull, rumors push each change at once, and anti-entropy repairs
	// what they miss. With pull, the node joins no gossipsub topic and relies on anti-entropy. That saves the duplicates of rumors,
	// but each hop takes about two heartbeat intervals, also for news of failures. Push alone could not repair a lost message. Nodes
	// of one network may differ in this setting.
	Mode string `toml:"mode" choices:"push-pull,pull" default:"push-pull" zero:"default" help:"whether rumors push changes, or anti-entropy alone pulls them"`
}

// StateConfig is the section [state].
type StateConfig struct {
	// TombstoneTTL is the longest time for which this node keeps a tombstone of its own that hides no value. The oldest go earlier
	// once it has more than 1,024 on a topic, or than a quarter of its keys if that is more. A trusted network keeps more for a holder
	// that is away, within a quarter of the smallest memory budget. A replica that has missed a dropped one needs a full snapshot.
	// A node that is cut off from most holders keeps its tombstones beyond this time.
	TombstoneTTL time.Duration `toml:"tombstone_ttl" range:"1m to 8760h" default:"168h" help:"how long deletions are remembered"`

	// MaxMemory is the memory budget for the state of all members, in MiB. 256 is enough for about 700,000 small keys, and 16 for
	// about 3,500 nodes with little state. The default is 16 with Network.Open and no authority. It is otherwise
	// lowered to a quarter of the machine's or container's memory, but not below 16. When the budget is full, new owners are
	// rejected, and an established owner evicts those that have been known for less than half as long, unless shared keys depend
	// on them. In an open network, anyone who can connect can make the node use the whole budget.
	MaxMemory int `toml:"max_memory" range:"4 to 65536" unit:"MiB" default:"256" help:"memory limit for the state of all members (by default 16 on an open node, and at most a quarter of the machine's or container's)"`

	// History is the number of previous values kept in memory for each key, in addition to the history on disk. The default is a
	// guess. Those of a topic take at most 4 MiB.
	History int `toml:"history" range:"1 to 64" default:"8" help:"number of earlier values kept in memory for each key"`

	// HistorySize is the disk space for the history of each topic, in MiB, for state history and state revert. The oldest changes are
	// dropped first. Until then, deleted values stay in it. With 0 the node records no history, and deletes what it has. The default
	// holds about 300,000 changes of small keys.
	HistorySize int `toml:"history_size" range:"0 to 1024" unit:"MiB" default:"32" help:"disk space for the history of each topic; 0 switches it off"`

	// Keep makes this node adopt the shared keys of dead or departed members, so that the keys outlive their writer. It adopts at
	// most a quarter of its quota per topic, and nothing while more than half of MaxMemory is used; the writer's signed copy then
	// stays. If it is false on a node with Network.Open and no authority, the node drops a member's keys when it forgets that member.
	Keep bool `toml:"keep" default:"true" help:"adopt the shared keys of dead or departed members"`

	// KeepAfter is how long a member must have been dead or departed before its keys are adopted. The default is a guess: longer
	// than a reboot. It is capped at half of Membership.ForgetAfter.
	KeepAfter time.Duration `toml:"keep_after" range:"1s to 360h" default:"1h" zero:"default" help:"how long a member must be gone first (capped at half of forget_after)"`
}

// BroadcastConfig is the section [broadcast].
type BroadcastConfig struct {
	// Retention is how long this node's events stay available to subscribers that start late or are disconnected. The default is a
	// guess: it outlasts a reboot or a short partition. Events are dropped earlier if the node sends more than 256 KiB of them in
	// that time.
	Retention time.Duration `toml:"retention" range:"10s to 24h" default:"10m" zero:"default" help:"how long this node's events stay available to late subscribers"`

	// From lists the peer ids whose events are delivered on this node, in addition to its own. An empty list delivers the events of
	// all members. Set it in an open network, where anyone can send events. The maximum is the number of causes that an event can
	// have, so a causal send cannot fail.
	From []string `toml:"from" range:"0 to 256" unit:"peer" help:"peer IDs whose events are delivered, in addition to this node's own; empty for all"`
}

// ConsensusConfig is the section [consensus], which sets up the voter group behind locks and total-order broadcast.
type ConsensusConfig struct {
	// Voters lists the peer ids of the nodes that found the group. Use 3 or 5. An empty list turns consensus off. The list must be
	// the same on those nodes, and founding needs them all. Every other node that uses the group needs it too, to learn the present
	// voters. Editing it does not change a founded group: use p2pnode consensus add and remove.
	Voters []string `toml:"voters" range:"0 to 7" unit:"peer" help:"peer IDs of the 3 or 5 nodes that found the group behind locks and total order; the same on all nodes"`

	// Clients lists the peer ids that a voter lets take locks and send total-order events without authorities, in addition to the
	// voters. Any peer may read. In profile local every peer is a client, and with Network.Authorities every member is.
	Clients []string `toml:"clients" range:"0 to 256" unit:"peer" help:"on a voter without authorities: peer IDs that may take locks and send, in addition to the voters"`

	// Topic is the state topic on which the voters publish the leader, the lock holders and the records. It must be the same on all
	// nodes. Empty means the first of Network.Topics.
	Topic string `toml:"topic" help:"topic on which the voters publish; empty: the first of network.topics"`

	// ElectionTimeout is how long a voter waits for a silent leader before it starts an election; the failure detector can start one
	// sooner. The default is etcd's. It should be the same on all nodes and at least ten round trips between voters. Requests fail
	// after five times as long without a leader.
	ElectionTimeout time.Duration `toml:"election_timeout" range:"200ms to 6s" default:"1s" wan:"3s" zero:"default" help:"how long voters wait for a silent leader"`
}

// CatalogConfig is the section [catalog].
type CatalogConfig struct {
	// Topic is the state topic on which this node offers and finds services. It must be one of network.topics; empty means the first.
	// Set it where nodes have different default topics.
	Topic string `toml:"topic" help:"topic on which services are offered and found; empty: the first of network.topics"`

	// StaleFor is how long a node that is cut off keeps the status of the instances whose nodes have fallen silent. With 0
	// they count as dead at once. The default is a guess: time for an operator to repair a firewall.
	StaleFor time.Duration `toml:"stale_for" range:"0s to 720h" default:"1h" help:"how long a node that is cut off keeps listing silent nodes' instances"`
}

// WorkConfig is the section [work].
type WorkConfig struct {
	// Enabled makes this node work on jobs. Any node can submit jobs regardless of this setting.
	Enabled bool `toml:"enabled" local:"true" reload:"true" help:"work on jobs"`

	// Threads is the number of ranges searched in parallel. 0 means one less than the number of cores, but at least one.
	Threads int `toml:"threads" range:"0 to 1024" reload:"true" help:"ranges searched in parallel (0: the number of cores minus one)"`

	// Submitters lists the peer ids whose jobs this node works on, in addition to its own, those of authorities, and those of
	// members that may write work/. In profile local the node accepts jobs from any submitter.
	Submitters []string `toml:"submitters" range:"0 to 256" unit:"peer" reload:"true" help:"peer IDs whose jobs this node works on, in addition to its own"`

	// Programs are the programs that exec jobs may run on this node. Only config.toml can set them, as tables [[work.program]].
	Programs []ProgramConfig `toml:"program" range:"0 to 64" reload:"true"`
}

// APIConfig is the section [api].
type APIConfig struct {
	// Listen is the address of the HTTP API: "unix:" for a socket with mode 0600 at the default path (see Paths),
	// "unix:PATH" for a socket elsewhere, "tcp://127.0.0.1:PORT" for a loopback port, "https://HOST:PORT" for remote access,
	// or "off". Default "unix:". A socket path can be at most 107 bytes, or 103 on macOS. With a TCP address, the default socket is
	// served too.
	Listen string `toml:"listen" default:"unix:" flag:"api" help:"API listen address: unix:, unix:PATH, tcp://127.0.0.1:PORT, https://HOST:PORT or off"`

	// TokenFile is the path, relative to the data directory, of a file of tokens that are accepted besides those of "p2pnode token
	// create". Each line is NAME:SCOPE:SHA256, where SCOPE is read, write or admin. Changes of the file take effect within 5 s.
	TokenFile string `toml:"token_file" reload:"true" help:"tokens besides those of 'p2pnode token': one NAME:SCOPE:SHA256 per line"`

	// TLSCert and TLSKey are the PEM files of the https certificate chain and its private key, relative to the data
	// directory. A renewed certificate is used within a minute, or at once after a reload.
	TLSCert string `toml:"tls_cert" reload:"true" help:"PEM certificate chain; required for https"`
	TLSKey  string `toml:"tls_key" reload:"true" help:"PEM private key; required for https"`

	// GroupSocket is the absolute path of a second Unix socket, with mode 0660, for applications that run as other users. Its directory
	// must exist, and the group must be able to enter it. The system service can use /run/p2pnode/app.sock.
	GroupSocket string `toml:"group_socket" help:"absolute path of a socket that a group may use without admin rights; empty: disabled"`

	// Group is the name or numeric ID of the group that may open GroupSocket. The node's user must be a member. If it is empty, the
	// node's own group may.
	Group string `toml:"group" help:"the group that may use group_socket; empty: the node's own"`

	// GroupScope is what requests without a token may do on GroupSocket: "read", "write" or "none".
	GroupScope string `toml:"group_scope" default:"write" help:"what group_socket allows without a token: read, write or none"`
}

// DNSConfig is the section [dns].
type DNSConfig struct {
	// Listen is the HOST:PORT on which the node answers DNS queries for services and nodes, over UDP and TCP. Any client that can reach
	// it may ask, so use a loopback or private address. If it is empty, the node serves no DNS.
	Listen string `toml:"listen" flag:"dns" help:"HOST:PORT that answers DNS queries for services, such as 127.0.0.1:8600; empty: disabled"`

	// Domain is the suffix of all names, as in web.service.p2p. Queries for other domains are refused.
	Domain string `toml:"domain" default:"p2p" flag:"dns-domain" help:"domain of the DNS names, such as consul"`

	// TTL is how long resolvers may cache an answer, including a negative one, in whole seconds. Clients may use a failed instance for
	// that much longer. The default is Consul's.
	TTL time.Duration `toml:"ttl" range:"0s to 1h" default:"0s" help:"how long resolvers may cache an answer"`
}

// ConsulConfig is the section [consul].
type ConsulConfig struct {
	// Listen is the HOST:PORT on which the API server offers Consul's API. Unless HOST is a loopback address, every
	// request needs a token with scope read. https://HOST:PORT uses the certificate of the API. If it is empty, that API is not served.
	Listen string `toml:"listen" flag:"consul" help:"HOST:PORT that serves Consul's API, such as 127.0.0.1:8500; empty: disabled"`

	// Datacenter is the name under which Consul's clients see the network. DNS names may include it, as in web.service.dc1.p2p. The
	// default is Consul's.
	Datacenter string `toml:"datacenter" default:"dc1" help:"datacenter name that Consul's clients see"`

	// KV are the prefixes of the keys that Consul's clients can read, on the default topic; "/" is all shared keys. On a loopback
	// address, every program on the machine can read them.
	KV PrefixList `toml:"kv" help:"prefixes of the keys that Consul's clients can read, such as app/"`

	// Register lets Consul's clients register, change and remove this node's instances. On a loopback address, every program on the
	// machine can; otherwise it takes a token with scope write.
	Register bool `toml:"register" help:"let Consul's clients register services"`

	// IgnoreConsistent answers a read with the parameter consistent from this node's copy, which may lack the latest changes, instead of
	// refusing it. Traefik's KV provider needs this.
	IgnoreConsistent bool `toml:"ignore_consistent" help:"answer consistent reads from this node's copy instead of refusing them"`
}

// MetricsConfig is the section [metrics].
type MetricsConfig struct {
	// Listen is the HOST:PORT on which /metrics, /livez and /readyz are served without authentication, for monitoring and probes.
	// The listener keeps at most 64 connections and closes the oldest to accept another. If it is empty, these routes are served
	// only by the API.
	Listen string `toml:"listen" flag:"metrics" help:"HOST:PORT that serves /metrics, /livez and /readyz without a token; empty: disabled"`
}

// LogConfig is the section [log]. Logs go to stderr.
type LogConfig struct {
	// Level is the minimum level that is logged. libp2p, pubsub and the DHT log only errors, except at level debug, which includes
	// all their messages. The environment variable GOLOG_LOG_LEVEL overrides that for single subsystems, as in
	// GOLOG_LOG_LEVEL=dht=debug.
	Level string `toml:"level" choices:"debug,info,warn,error" default:"info" reload:"true" flag:"log-level" help:"log level"`

	// Format is the format of log records. On a terminal, text has no source lines and no JSON.
	// With json, changes of a member's status are logged instead of printed.
	Format string `toml:"format" choices:"text,json" default:"text" flag:"log-format" help:"log format"`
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
