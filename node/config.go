package node

import (
	"path/filepath"
	"slices"
	"time"
)

// Profiles are sets of defaults for where a node runs. DefaultConfig says what each changes.
const (
	ProfileLocal = "local" // loopback only: tests and testnets; nothing leaves the machine
	ProfileLAN   = "lan"   // the default: finds peers on the local link by itself
	ProfileWAN   = "wan"   // the Internet: no mDNS, and nobody is told of addresses that lead nowhere there
)

// What NetworkConfig.Relay may be.
const (
	RelayAuto = "auto"
	RelayOnly = "only"
	RelayOff  = "off"
)

// unrouted are the IP addresses that mean another machine on each network. Source: the IANA special-purpose address registries.
var unrouted = [...]string{
	"10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7", "fe80::/10",
}

// Config is everything a node can be told. Its shape is that of config.toml: a section is a table, and the toml tag
// is the key, also in the environment (P2PNODE_SECTION_KEY). Start from DefaultConfig: the zero Config is not valid.
type Config struct {
	// Profile chooses the defaults of all other fields. local, lan or wan; default lan. Beside them it has two effects
	// of its own: a local node works for any submitter, and nodes of local and lan believe a refused connection
	// sooner (see MembershipConfig).
	Profile string `toml:"profile"`

	Node       NodeConfig       `toml:"node"`
	Network    NetworkConfig    `toml:"network"`
	Membership MembershipConfig `toml:"membership"`
	Gossip     GossipConfig     `toml:"gossip"`
	State      StateConfig      `toml:"state"`
	Work       WorkConfig       `toml:"work"`
	API        APIConfig        `toml:"api"`
	Metrics    MetricsConfig    `toml:"metrics"`
	Log        LogConfig        `toml:"log"`

	// DataDir is the absolute path of the data directory: identity, state, lock. It is no key of config.toml, since
	// it says where to look first: --home or P2PNODE_HOME set it. Made with mode 0700 when it is missing.
	DataDir string `toml:"-"`
}

// NodeConfig is the section [node].
type NodeConfig struct {
	// Name is what others see in their tables. At most 64 bytes of printable text without spaces; empty, the default,
	// means the host name. It names nothing: two nodes may have the same, only peer ids are unique.
	Name string `toml:"name"`

	// Tags are told to all members, as labels to choose nodes by. Default none; names are 1 to 32 of [a-z0-9_-], all
	// names and values together at most 512 bytes (guess: a tag set is sent whole when one changes). The tag work is
	// not for setting: it follows work.enabled.
	Tags map[string]string `toml:"tags"`

	// IdentityFile holds the Ed25519 key. A path, relative to the data directory; default identity.key.
	IdentityFile string `toml:"identity_file"`
}

// NetworkConfig is the section [network].
type NetworkConfig struct {
	// Name separates networks: it is part of every protocol, topic and signature, and nodes of different networks
	// ignore each other. 1 to 32 of [a-z0-9-]; default main.
	Name string `toml:"name"`

	// Listen are the multiaddrs to listen on: /ip4 or /ip6 with /tcp/PORT or /udp/PORT/quic-v1, port 0 for a free one.
	// 1 to 16 of them. Default: port 4747 of all interfaces over TCP and QUIC; profile local: free ports of loopback.
	Listen []string `toml:"listen"`

	// ListenStrict makes an address that cannot be listened on an error; otherwise it is left out with a warning, unless it is the
	// only one. Default true: libp2p itself drops such an address silently.
	ListenStrict bool `toml:"listen_strict"`

	// Announce are the multiaddrs to tell others instead of those that the node finds by itself, without /p2p/: for a node whose
	// router or container host forwards a port to it. It then counts as reachable. At most 16; default none.
	Announce []string `toml:"announce"`

	// AnnounceAdd are multiaddrs to tell others beside those that the node finds. With one that is not private it counts as
	// reachable. At most 16; default none.
	AnnounceAdd []string `toml:"announce_add"`

	// NoAnnounce are prefixes of IP addresses that others are not told of, such as 10.0.0.0/8. At most 64; default none, in profile
	// wan those of private networks, loopback and links. For a WAN that has such addresses the list must be shorter.
	NoAnnounce []string `toml:"no_announce"`

	// Relay says whether others may reach this node through relays. auto, the default: as long as nobody outside is known to reach
	// it directly; only: at once, since nobody can; off: never, and this node dials nobody through one. off in profile local.
	Relay string `toml:"relay"`

	// RelayService has this node relay connections between members, without a limit of time or bytes: for a node that everybody can
	// reach. Default false. Each relayed connection costs what its ends say to each other, in both directions; there may be as many
	// members at the relay as MaxPeers. It also answers AutoNAT v1, by which other libp2p programs find out whether they are reached.
	RelayService bool `toml:"relay_service"`

	// HolePunching makes direct connections of those that began at a relay, where routers allow it. Default true; false in profile
	// local.
	HolePunching bool `toml:"hole_punching"`

	// Bootstrap are the multiaddrs, with /p2p/, of the nodes to join through. At most 256; default none: the node is
	// the first of its network, or finds it by mDNS. They are tried again for ever.
	Bootstrap []string `toml:"bootstrap"`

	// Authorities are the peer ids of the nodes whose access lists say who may take part. At most 16; default none: the network is
	// open to anybody. All nodes of a network name the same, but while one is replaced by another that it has named.
	Authorities []string `toml:"authorities"`

	// Topics are the state topics to take part in, 1 to 16 names of 1 to 32 of [a-z0-9-]; default main. The first one
	// is meant where none is named. Every node is on members beside them. A topic costs memory for all its state.
	Topics []string `toml:"topics"`

	// MDNS finds nodes on the local link by multicast. Default true in profile lan, else false; profile local never
	// does it, since nothing may leave the machine.
	MDNS bool `toml:"mdns"`

	// UPnP asks the router to forward the ports, by UPnP or NAT-PMP. Default true; false in profile local.
	UPnP bool `toml:"upnp"`

	// MaxPeers is the number of connections above which the least useful are closed; beyond twice as many from others, further
	// ones are refused, as are those from one public address beyond a third of that, and from one network (IPv4 /24, IPv6 /48)
	// beyond two thirds. LowPeers to 10,000; default 64 (guess). Each idle one costs some 5 B/s (libp2p's keep-alives,
	// measured), and 16 more cost 2 to 3 MiB of memory (measured: idle hosts with the DHT).
	MaxPeers int `toml:"max_peers"`

	// LowPeers is how many connections are left after closing. 1 to MaxPeers; default 16, twice the overlay's degree.
	LowPeers int `toml:"low_peers"`
}

// MembershipConfig is the section [membership]: how quickly a silent member is noticed.
type MembershipConfig struct {
	// BeatInterval is the pause between two proofs of life to each neighbour. 200ms to 10s; default 700ms: detection
	// in about 2 s at 0.7 KB/s (measured in simulation). Raising it saves traffic and delays detection in proportion.
	BeatInterval time.Duration `toml:"beat_interval"`

	// BeatBudget is what this node spends on passing on the proofs of life of others, in bytes a second. 32 to 1,048,576; default
	// 256, a sixth of what an idle node sends. A member that dies together with all its neighbours is missed after three periods of
	// members x 87 B / BeatBudget, at least 5s each and up to a third longer among many: raising it shortens that, if all nodes of the
	// network do so. Quiet takes 32.
	BeatBudget int `toml:"beat_budget"`

	// Quiet saves traffic and wake-ups of an idle node at the cost of slow detection, where data is paid for or a battery
	// empties. Default false. Then beats go every 3s, unless BeatInterval is longer, to 3 to 6 neighbours instead of 4 to 8;
	// state is compared every minute, unless Gossip.AntiEntropy is longer; gossipsub's heartbeat, the relaying of far beats and
	// the exchange of peers slow down; and connections are trimmed above 16, unless MaxPeers is less. Rumors go on at once. A
	// process that crashed is dead in 1 to 5 s instead of 1 s, as its machine refuses connections; a machine that falls silent
	// is suspect after 9 s and dead after 16 s instead of 2 and 5 s (in virtual time). Nodes of one network need not agree
	// about it: each is judged by its own interval, which it signs.
	Quiet bool `toml:"quiet"`

	// PhiSuspect is the suspicion level above which a silent member is accused; no unit. 1 to 100; default 8, which is
	// Cassandra's and, with regular beats, exactly three intervals. Phi grows by 4 with each further interval, so raising
	// it by 4 waits one interval longer; below 8 only members with jittery beats are suspected sooner.
	PhiSuspect float64 `toml:"phi_suspect"`

	// SuspicionMin is the shortest time that an accused member has to refute before it is dead. 2.5s to 10m; default
	// 2.5s. Profiles local and lan take 200ms instead when its machine refuses connections on its port, to the accusers
	// and to this node. Raising it spares slow members and keeps dead ones longer.
	SuspicionMin time.Duration `toml:"suspicion_min"`

	// ForgetAfter is the time after which the state of a dead or left member is dropped. 1m to 720h, the length of
	// the quarantine that follows; default 24h. Its shared keys stay if a node has adopted them: see StateConfig.Keep.
	ForgetAfter time.Duration `toml:"forget_after"`

	// MaxClockSkew is the difference of wall clocks from which people are warned. 1s to 24h; default 60s. No write is lost or
	// refused for it. Raising it keeps quiet about times that are shown wrong, and about keys that expire early or late.
	MaxClockSkew time.Duration `toml:"max_clock_skew"`
}

// GossipConfig is the section [gossip].
type GossipConfig struct {
	// MeshSize is gossipsub's D, the peers that each topic's rumors are pushed to. 2 to 12; default 6 (gossipsub
	// v1.1). Raising it costs one more copy of every rumor and buys robustness, not speed, on small networks.
	MeshSize int `toml:"mesh_size"`

	// AntiEntropy is the longest pause between two comparisons of state with some peer. 1s to 10m; default 10s
	// (guess: a backstop, since a neighbour whose beat shows other state is asked at once). While the beats of enough neighbours
	// show the same state, they are the comparisons, and another peer is asked about once a minute.
	AntiEntropy time.Duration `toml:"anti_entropy"`
}

// StateConfig is the section [state].
type StateConfig struct {
	// TombstoneTTL is how long this node remembers its own deletions. 1m to 8760h; default 168h. Raising it spares
	// replicas that were away for longer a full copy, and costs the key's bytes until then.
	TombstoneTTL time.Duration `toml:"tombstone_ttl"`

	// MaxMemory is how much memory the state of all members may take together, in MiB. 4 to 65,536; default 16: some 3,500 nodes
	// that say little, or 15 that say as much as they may. When it is full, newcomers are refused, and members known for long
	// displace those known for less than half as long. Raising it lets anybody who reaches an open network have this node use as
	// much.
	MaxMemory int `toml:"max_memory"`

	// History is how many superseded values of each key this node remembers, in memory, for state history and revert. 1 to
	// 64; default 8 (guess). Raising it costs their bytes, on each topic at most 4 MiB in all.
	History int `toml:"history"`

	// Keep has this node adopt the shared keys of members that are gone, so that they outlive their writer: at most 1,024 values and
	// 256 KiB on each topic, and none while more than half of MaxMemory is used. Default true; false in profile wan, where the keys of
	// strangers would stay for ever too. The command p2pnode makes true the default there as well when Network.Authorities is set.
	Keep bool `toml:"keep"`

	// KeepAfter is how long a member must be dead or have left before its keys are adopted. 1s to 360h; default 1h, which 0 also
	// means (guess: longer than a reboot). At most half of Membership.ForgetAfter counts.
	KeepAfter time.Duration `toml:"keep_after"`
}

// WorkConfig is the section [work].
type WorkConfig struct {
	// Enabled makes this node scan ranges of jobs. Default false; true in profile local. Jobs can be submitted on any
	// node.
	Enabled bool `toml:"enabled"`

	// Threads is the number of ranges scanned at once. 0 to 1,024; default 0: one less than there are cores, at least
	// one.
	Threads int `toml:"threads"`

	// Submitters are the peer ids whose jobs this node works on beside its own. At most 256; default none. In profile
	// local it works for anyone.
	Submitters []string `toml:"submitters"`
}

// APIConfig is the section [api].
type APIConfig struct {
	// Listen is where the HTTP API answers: "unix:" is a socket of mode 0600 at the place given by Paths, "unix:PATH" one elsewhere,
	// "tcp://127.0.0.1:PORT" a port of this machine alone, "https://HOST:PORT" one for others, "off" none. Default "unix:". A socket
	// path has at most 107 bytes.
	Listen string `toml:"listen"`

	// TokenFile has a line NAME:SCOPE:SHA256 for each token that is accepted over TCP; scopes are read, write and admin. A path,
	// relative to the data directory. Default none; needed with tcp and https. It is read when the node starts.
	TokenFile string `toml:"token_file"`

	// TLSCert and TLSKey are the PEM files of the certificate for https, with its chain, and of its key. Paths as that of TokenFile.
	// Default none. They are read when the node starts.
	TLSCert string `toml:"tls_cert"`
	TLSKey  string `toml:"tls_key"`
}

// MetricsConfig is the section [metrics].
type MetricsConfig struct {
	// Listen is HOST:PORT where /metrics, /livez and /readyz are served to anybody, without a token, for monitoring and probes. It
	// takes 64 connections at a time, and closes the oldest for one more. Default none: they are only where the API is.
	Listen string `toml:"listen"`
}

// LogConfig is the section [log]. Logs go to stderr.
type LogConfig struct {
	// Level is the least important level written: debug, info, warn or error; default info.
	Level string `toml:"level"`

	// Format is text or json; default text.
	Format string `toml:"format"`
}

// DefaultConfig is the configuration of a node that was told nothing but its profile. An unknown profile gets the
// defaults of lan; Validate reports it.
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
		Gossip: GossipConfig{MeshSize: 6, AntiEntropy: 10 * time.Second},
		State:  StateConfig{TombstoneTTL: 168 * time.Hour, MaxMemory: 16, History: 8, Keep: true, KeepAfter: time.Hour},
		Work:   WorkConfig{Submitters: []string{}},
		API:    APIConfig{Listen: "unix:"},
		Log:    LogConfig{Level: "info", Format: "text"},
	}
	switch profile {
	case ProfileLocal:
		c.Network.Listen = []string{"/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"}
		c.Network.MDNS, c.Network.UPnP = false, false
		c.Network.Relay, c.Network.HolePunching = RelayOff, false
		c.Work.Enabled = true
	case ProfileWAN:
		c.Network.MDNS = false
		c.Network.NoAnnounce = slices.Clone(unrouted[:])
		c.State.Keep = false
	}
	return c
}

// IdentityPath is where the identity is.
func (c *Config) IdentityPath() string { return c.InDataDir(c.Node.IdentityFile) }

// InDataDir is where a file is that a setting names: relative to the data directory, unless the path is absolute. "" stays "".
func (c *Config) InDataDir(file string) string {
	if file == "" || filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(c.DataDir, file)
}
