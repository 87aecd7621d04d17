package api

import (
	"bytes"
	"fmt"
	"strconv"
	"time"
)

// Uint64 is a 64-bit number that is encoded in JSON as a decimal string, because many JSON parsers lose precision above 2^53.
// It is used for clocks, versions, generations, nonces and event IDs.
type Uint64 uint64

// String returns the number in decimal.
func (n Uint64) String() string { return strconv.FormatUint(uint64(n), 10) }

// MarshalText implements encoding.TextMarshaler.
func (n Uint64) MarshalText() ([]byte, error) { return strconv.AppendUint(nil, uint64(n), 10), nil }

// UnmarshalText implements encoding.TextUnmarshaler. It accepts only decimal digits.
func (n *Uint64) UnmarshalText(text []byte) error {
	v, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return fmt.Errorf("%q is not a decimal number below 2^64", clip(string(text)))
	}
	*n = Uint64(v)
	return nil
}

// timeLayout is RFC 3339 in UTC with milliseconds.
const timeLayout = "2006-01-02T15:04:05.000Z"

// Time is encoded in JSON as RFC 3339 in UTC with milliseconds. The zero Time is encoded as null.
type Time struct{ time.Time }

// MarshalJSON implements json.Marshaler.
func (t Time) MarshalJSON() ([]byte, error) {
	return appendTime(make([]byte, 0, len(timeLayout)+2), t), nil
}

// appendTime appends t as JSON. It adds the milliseconds itself, because package time formats only its own RFC 3339 layouts quickly.
func appendTime(b []byte, t Time) []byte {
	if t.IsZero() {
		return append(b, "null"...)
	}
	b = t.UTC().AppendFormat(append(b, '"'), time.RFC3339)
	ms := t.Nanosecond() / int(time.Millisecond)
	return append(b[:len(b)-len("Z")], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '"')
}

// UnmarshalJSON implements json.Unmarshaler.
func (t *Time) UnmarshalJSON(text []byte) error {
	if bytes.Equal(text, []byte("null")) {
		*t = Time{}
		return nil
	}
	return t.Time.UnmarshalJSON(text)
}

// Page is one page of a list response. If NextCursor is not nil, pass it as the cursor parameter to get the next page.
type Page[T any] struct {
	Items      []T     `json:"items"`
	NextCursor *string `json:"next_cursor"`
}

// Protocol holds the protocol version that a node uses and the range of versions that it supports.
type Protocol struct {
	Speaks int `json:"speaks"`
	Min    int `json:"min"`
	Max    int `json:"max"`
}

// Version describes the build of a node.
type Version struct {
	Version  string   `json:"version"`
	Commit   string   `json:"commit"` // "" when the build did not record it
	Go       string   `json:"go"`
	OS       string   `json:"os"`
	Arch     string   `json:"arch"`
	Protocol Protocol `json:"protocol"`
}

// NodeInfo holds a node's identity and addresses.
type NodeInfo struct {
	ID      string   `json:"id"`
	Name    string   `json:"name"`
	Network string   `json:"network"`
	Profile string   `json:"profile"`
	Topics  []string `json:"topics"` // the first is the default topic
	Version string   `json:"version"`
	Home    string   `json:"home"`
	Listen  []string `json:"listen"` // multiaddrs it listens on
	Addrs   []string `json:"addrs"`  // advertised multiaddrs, each ending in /p2p/ID
	Started Time     `json:"started"`
	PID     int      `json:"pid"`
}

// Status is a summary of a node.
type Status struct {
	Schema    string        `json:"schema"` // p2pnode.status/v1
	Node      StatusNode    `json:"node"`
	Network   StatusNetwork `json:"network"`
	Joined    bool          `json:"joined"` // a peer is connected, or no bootstrap address was given
	Bootstrap Bootstrap     `json:"bootstrap"`
	Peers     int           `json:"peers"`
	Members   MemberCount   `json:"members"`
	Gossip    StatusGossip  `json:"gossip"`
	State     TopicStatus   `json:"state"`  // the node's first topic
	Addrs     []string      `json:"addrs"`  // the node's advertised multiaddrs, with its peer ID
	Topics    []TopicStatus `json:"topics"` // all topics, starting with members
	Work      []JobSummary  `json:"work"`   // running jobs of all topics
	Worker    Worker        `json:"worker"`
	Memory    StatusMemory  `json:"memory"`
	// ClockOffset is how far the node's wall clock is ahead of the median of its neighbours' clocks, in seconds; null if unknown.
	ClockOffset *float64  `json:"clock_offset_seconds"`
	Counters    []Metric  `json:"counters"`
	Problems    []Problem `json:"problems"`
}

// StatusMemory reports the memory used by the state of all owners.
type StatusMemory struct {
	UsedBytes  int `json:"used_bytes"`
	LimitBytes int `json:"limit_bytes"` // state.max_memory
}

// StatusNode is the part of a Status that identifies the node.
type StatusNode struct {
	ID            string  `json:"id"`
	Name          string  `json:"name"`
	Version       string  `json:"version"`
	UptimeSeconds float64 `json:"uptime_seconds"`
	Role          string  `json:"role,omitempty" doc:"in a private network, once admitted: authority, member, read-only or reader"`
}

// Trust counts the live members whose configuration lists an authority.
type Trust struct {
	Authority string `json:"authority"` // a peer ID, or only its suffix if no member has that ID
	Members   int    `json:"members"`
}

// StatusNetwork is the part of a Status that describes the network.
type StatusNetwork struct {
	Name        string   `json:"name"`
	Profile     string   `json:"profile"`
	Mode        string   `json:"mode" enum:"unlisted,private,open" doc:"who can join: any peer with the secret, those on the access list, or anyone"`
	OpenMembers []string `json:"open_members,omitempty" doc:"the running members through which anyone can join"`
	Authorities []string `json:"authorities"` // from this node's configuration; empty unless the network is private
	Trust       []Trust  `json:"trust"`       // from the live members' configurations, most common first; empty likewise
	Protocol    Protocol `json:"protocol"`
}

// StatusGossip is the gossipsub section of a Status.
type StatusGossip struct {
	MeshPeers int `json:"mesh_peers"` // sum over topics
	Topics    int `json:"topics"`
}

// Bootstrap reports the state of the connections to the bootstrap peers.
type Bootstrap struct {
	Wanted    int               `json:"wanted"`
	Connected int               `json:"connected"`
	Failures  map[string]string `json:"failures"` // the reason for the last failed dial, by multiaddr
}

// MemberCount counts members by status.
type MemberCount struct {
	Alive   int `json:"alive"`
	Suspect int `json:"suspect"`
	Dead    int `json:"dead"`
	Left    int `json:"left"`
	Absent  int `json:"absent,omitempty"`
}

// TopicStatus summarises one state topic.
type TopicStatus struct {
	Topic       string `json:"topic"`
	Digest      string `json:"digest"` // fingerprint, 64 hex digits; equal on replicas that agree
	Owners      int    `json:"owners"`
	Keys        int    `json:"keys"`
	Tombstones  int    `json:"tombstones"`
	Bytes       int    `json:"bytes"`
	Agree       int    `json:"agree"` // neighbours whose last beat matched this node's digests on all topics
	Of          int    `json:"of"`    // number of neighbours
	MeshPeers   int    `json:"mesh_peers"`
	GossipTopic string `json:"gossip_topic"` // the gossipsub topic that carries its changes

	UserKeys *int `json:"user_keys,omitempty" doc:"if requested: the number of keys that GET /v1/state lists, unlike keys, which counts every copy"`
}

// Worker reports the activity of the node's own worker.
type Worker struct {
	Enabled  bool    `json:"enabled"`
	Rate     float64 `json:"rate"` // nonces/s searched by this node over the last 10 s
	Running  int     `json:"running"`
	Done     int     `json:"done"`
	Canceled int     `json:"canceled"`
	Kernel   string  `json:"kernel,omitempty" doc:"the code that scans sha256d jobs on this node: avx512, sha-ni, avx2 or go"`
}

// Problem is a condition that may need an operator's attention.
type Problem struct {
	Level  string `json:"level" enum:"warn,error"`
	Code   string `json:"code"`
	Detail string `json:"detail"`
	Hint   string `json:"hint"`
}

// Metric is one sample of a node metric, as served at /metrics.
type Metric struct {
	Name   string            `json:"name"`
	Kind   string            `json:"kind" enum:"counter,gauge"`
	Labels map[string]string `json:"labels,omitempty"`
	Value  float64           `json:"value"`
}

// Peer is a libp2p peer that the node is connected to.
type Peer struct {
	ID         string   `json:"id"`
	Name       string   `json:"name"`
	Direction  string   `json:"direction" enum:"in,out"`
	Transport  string   `json:"transport"` // tcp, quic-v1; for a browser ws, webtransport, webrtc-direct
	Path       string   `json:"path" enum:"direct,relay"`
	Addr       string   `json:"addr"`
	RTTSeconds *float64 `json:"rtt_seconds"` // null: not measured
	Mesh       []string `json:"mesh"`        // topics whose gossipsub mesh includes the peer
	Shortcut   bool     `json:"shortcut"`    // one end has chosen the connection to shorten the push trees
	Avoided    bool     `json:"avoided"`     // the trees use the connection only if they have no other path
	Why        []string `json:"why"`         // what the node holds the peer for or, if nothing, how it came to be connected
	Agent      string   `json:"agent"`
	Since      Time     `json:"since"`
}

// Member describes one member, as this node's failure detector sees it.
type Member struct {
	ID           string            `json:"id"`
	Name         string            `json:"name"`
	Self         bool              `json:"self"`
	Status       string            `json:"status" enum:"alive,suspect,dead,left,absent"`
	Phi          float64           `json:"phi"`
	LastHeard    Time              `json:"last_heard"` // null: never, or this node
	Generation   Uint64            `json:"generation"`
	StateVersion Uint64            `json:"state_version"` // version of its state on the topic members
	Version      string            `json:"version"`       // version of its program; "" if unknown
	Agent        string            `json:"agent"`
	Neighbour    bool              `json:"neighbour"`            // it exchanges beats directly with this node
	Agrees       bool              `json:"agrees"`               // neighbours only: its last beat matched this node's digests
	Equivocated  bool              `json:"equivocated"`          // it provably signed conflicting states
	ClockOffset  *float64          `json:"clock_offset_seconds"` // how far its wall clock is ahead of this node's; null if not a neighbour
	Since        Time              `json:"since"`                // when its status last changed
	SuspectedBy  []string          `json:"suspected_by"`         // IDs of the members that currently accuse it, at most 8
	Refuter      string            `json:"refuter"`              // the peer that delivered the last refutation; "" if none
	RefutedAt    Time              `json:"refuted_at"`           // null: never
	Tags         map[string]string `json:"tags"`

	Began        Time     `json:"began"`        // start of its generation, by its own clock; null if the generation encodes no time
	Reachability string   `json:"reachability"` // public or private, judging by its advertised addresses; "" if it has none
	Addrs        []string `json:"addrs"`        // advertised multiaddrs, at most 16
	Protocol     *int     `json:"protocol"`     // newest sync protocol version that it supports; null if never connected
	ClockSkewed  bool     `json:"clock_skewed"` // ClockOffset has reached membership.max_clock_skew
	StateLag     *int     `json:"state_lag"`    // 0 if its state equals this node's; null if it differs or is unknown

	NameTaken bool `json:"name_taken,omitempty"` // its name belongs to another member, and does not refer to this one
	ReadOnly  bool `json:"read_only,omitempty"`

	Failing []string `json:"failing,omitempty" doc:"the error codes of the failing health checks that a running member has published"`
	OuterIP string   `json:"outer_ip,omitempty" doc:"the IPv4 address of the NAT in front of the member, as it has published it"`
}

// MemberStory is a member with its status history since this node started: the first change and the last 15, oldest first.
type MemberStory struct {
	Member
	Story       []Transition `json:"story"`
	PhiHistory  []float64    `json:"phi_history"`          // the last minute, oldest first; empty unless it is a neighbour or suspected
	PhiInterval float64      `json:"phi_interval_seconds"` // time between two samples of PhiHistory
}

// Transition is a change of a member's status. From is "" when the member is new.
type Transition struct {
	ID       string   `json:"id"`
	Name     string   `json:"name"`
	From     string   `json:"from"` // empty for a new member
	To       string   `json:"to"`   // a status, or "forgotten" if it is no longer a member
	Phi      float64  `json:"phi"`
	Accusers []string `json:"accusers"`        // for suspect and dead: IDs of the accusing members, at most 8
	Timeout  float64  `json:"timeout_seconds"` // timeout of the suspicion that starts, or that ended in death; else 0
	Refuter  string   `json:"refuter"`         // for a refutation: the peer that delivered the newer beat; "" if it arrived as state
	Reason   string   `json:"reason"`
	At       Time     `json:"at"`
}

// Value is one entry of the replicated state.
type Value struct {
	Key          string  `json:"key"`
	Owner        string  `json:"owner"`
	Version      Uint64  `json:"version"`       // the key's clock; concurrent writes can have the same one
	OwnerVersion Uint64  `json:"owner_version"` // the owner's version at which it was written
	Value        []byte  `json:"value"`         // base64; null when deleted
	Encoding     string  `json:"encoding" enum:"base64"`
	Text         *string `json:"text,omitempty"` // the value as text, if it is printable UTF-8
	Size         int     `json:"size"`           // bytes of the value
	ContentType  string  `json:"content_type"`
	Written      Time    `json:"written"` // according to the owner; null if it gave no time
	Expires      Time    `json:"expires"` // null: never
	Digest       string  `json:"digest"`  // Merkle root of the owner's state, 64 hex digits
	Deleted      bool    `json:"deleted"`
	Author       string  `json:"author,omitempty" doc:"the original writer, if the owner adopted the entry"`
	ETag         string  `json:"etag,omitempty" doc:"names this write, for If-Match: the ETag header without its quotes"`
}

// PastValue is one version of a key, past or current.
type PastValue struct {
	Value
	Writer  string `json:"writer,omitempty" doc:"the name that the writer had then"`
	Current bool   `json:"current"` // this is the current version
}

// Versions holds the known versions of one key, newest first. If two owners wrote the same version, the winner comes first.
type Versions struct {
	Items      []PastValue `json:"items"`
	NextCursor *string     `json:"next_cursor"` // always null: the list fits in one page
	Cut        bool        `json:"cut"`         // older versions were dropped to stay within the history limits
	Cause      string      `json:"cause,omitempty" doc:"why the key is gone, if it was not deleted: expired, forgotten, access or withdrawn"`

	Gaps []HistoryGap `json:"gaps,omitempty" doc:"the gaps of the history since the oldest of these versions was written"`
}

// Wait reports how far a write had replicated when the response was sent.
type Wait struct {
	Seen    int     `json:"seen"` // other live members that have the write
	Of      int     `json:"of"`   // number of other live members
	Seconds float64 `json:"seconds"`
}

// Written is the result of a write.
type Written struct {
	Value
	PeersSent int   `json:"peers_sent"`     // peers that the rumor was sent to; 0 is not an error
	Wait      *Wait `json:"wait,omitempty"` // set if the request asked to wait

	Warning *Problem `json:"warning,omitempty"` // set if the node is not current on the topic
}

// Digest summarises a replica's copy of one topic.
type Digest struct {
	Topic      string `json:"topic"`
	Digest     string `json:"digest"` // fingerprint, 64 hex digits; equal on replicas that agree
	Owners     int    `json:"owners"`
	Keys       int    `json:"keys"`
	Tombstones int    `json:"tombstones"`
	Bytes      int    `json:"bytes"`
	Disputed   bool   `json:"disputed,omitempty" doc:"the node is still checking which of two writes counts, and may show other values than its digest implies"`
}

// Agreement is one member's response to a digest query.
type Agreement struct {
	ID     string        `json:"id"`
	Name   string        `json:"name"`
	Digest *MemberDigest `json:"digest"` // null if the query failed
	Agrees bool          `json:"agrees"`
	Behind int           `json:"behind"` // number of owners for which its copy is older than this node's
	Error  string        `json:"error,omitempty"`
}

// MemberDigest is the digest that another member reports for a topic.
type MemberDigest struct {
	Digest string `json:"digest"` // same format as Digest.Digest
	Owners int    `json:"owners"`
}

// Agreements holds the digest of this node and those of all live members. If the members were not queried, the JSON contains
// only the fields of Digest.
type Agreements struct {
	Digest
	Members []Agreement `json:"members,omitzero"` // the other live members, sorted by ID
	Agree   int         `json:"agree,omitzero"`   // live members with the same digest, including this node
	Of      int         `json:"of,omitzero"`
	Warning *Problem    `json:"warning,omitempty"` // set if the node is not current, so that there may be other holders, or if a holder disputes a write
}

// Range is a half-open range of nonces.
type Range struct {
	Start Uint64 `json:"start"`
	End   Uint64 `json:"end"`
}

// JobSpec defines a job.
type JobSpec struct {
	Kind    string `json:"kind" maxLength:"32" doc:"sha256d, exec to run a program, or a kind of an embedded node"`
	Payload string `json:"payload" required:"false" doc:"for sha256d, a block header in hex, white space allowed: 76 bytes, or 80 whose nonce is ignored; for exec, text that is passed to the program; for other kinds, hex"`
	Range   Range  `json:"range" required:"false" doc:"nonces to search; required unless the job has an input"`
	Target  string `json:"target,omitempty" maxLength:"128" doc:"largest hash that counts as a result, 64 hex digits, most significant first; default: from the header's bits field"`
	Stop    string `json:"stop,omitempty" enum:"first,all" default:"first" doc:"stop at the first result, or search the whole range"`
	Chunk   Uint64 `json:"chunk,omitempty" doc:"maximum number of nonces per cell, the unit of work; 0 or absent: chosen by the node"`
	Name    string `json:"name,omitempty" maxLength:"64" doc:"human-readable name of the job"`

	Priority int `json:"priority,omitempty" minimum:"0" maximum:"100" doc:"weight with which running jobs share the workers, 1 to 100; 0 or absent: 1"`

	Program string `json:"program,omitempty" maxLength:"256" doc:"for exec: the name of a program in the configuration of the workers"`
	Verify  int    `json:"verify,omitempty" doc:"for exec: the number of workers, up to 7, that must report the same results for a cell; 0 or absent: 1"`

	Input          string  `json:"input,omitempty" doc:"for exec, in place of range: one item on each line, for each of which the program runs; up to 100,000 lines and 8 MiB. stop is then all"`
	Attempts       int     `json:"attempts,omitempty" minimum:"0" maximum:"100" doc:"for exec: failed runs after which a cell is given up; 0 or absent: 3"`
	BackoffSeconds float64 `json:"backoff_seconds,omitempty" minimum:"0" maximum:"3600" doc:"for exec: the pause after a cell's first failed run, which then doubles; 0 or absent: 5"`

	RepeatSlow bool `json:"repeat_slow,omitempty" doc:"for exec: idle workers also run overdue last cells"`
}

// States of a job.
const (
	JobRunning   = "running"
	JobDone      = "done"      // with stop first, a result was found; with stop all, the whole range was searched
	JobExhausted = "exhausted" // with stop first, the whole range was searched without a result
	JobCanceled  = "canceled"  // the submitter cancelled the job
	JobFailed    = "failed"    // only abandoned cells remain: their program failed, or several workers died on them
	JobUnknown   = "unknown"   // this node lacks the job's kind, and can verify neither its results nor its end
)

// JobSummary is the summary of a job that Status includes.
type JobSummary struct {
	ID          string   `json:"id"`
	Name        string   `json:"name"`
	Topic       string   `json:"topic"`
	State       string   `json:"state" enum:"running,done,exhausted,canceled,failed,unknown"`
	Done        Uint64   `json:"done"`         // nonces searched
	Total       Uint64   `json:"total"`        // nonces in the range
	Rate        float64  `json:"rate"`         // nonces/s searched by this node over the last 10 s
	NetworkRate *float64 `json:"network_rate"` // nonces/s of all workers over the last 10 s or 8 cells, whichever is longer; null if unknown or 0
	ETASeconds  *float64 `json:"eta_seconds"`  // remaining time at NetworkRate; null if that is null

	Waiting *JobWaiting `json:"waiting,omitempty"` // why no worker is searching the running job; absent otherwise
}

// Job is a job and its progress.
type Job struct {
	JobSummary
	Submitter  string  `json:"submitter"`
	Keeper     string  `json:"keeper,omitempty" doc:"the node that keeps the outcome of a job whose submitter has gone, and can remove it"`
	Submitted  Time    `json:"submitted"` // according to the submitter
	Kind       string  `json:"kind"`
	Range      Range   `json:"range"`
	Target     string  `json:"target"` // 64 hex digits, most significant first
	Stop       string  `json:"stop" enum:"first,all"`
	Chunk      Uint64  `json:"chunk"`      // maximum number of nonces per cell
	Cells      Uint64  `json:"cells"`      // number of cells in the range
	Leased     Uint64  `json:"leased"`     // nonces in cells that workers hold now
	Duplicates Uint64  `json:"duplicates"` // nonces searched by more than one worker, once for each after the first
	Workers    int     `json:"workers"`    // workers that hold cells now
	Failed     []Range `json:"failed"`     // abandoned cells; in an exec job, the first 256
	Found      []Found `json:"found"`      // results verified by this node, sorted by nonce; for a list, see Client.JobResults

	Priority    int    `json:"priority,omitempty"` // weight with which running jobs share the workers
	Proof       string `json:"proof,omitempty" doc:"shares: cells need shares or a second worker; waived: the submitter accepted some without; none: the job uses no shares"`
	Unconfirmed Uint64 `json:"unconfirmed,omitempty"` // nonces in reported cells that another worker must search before they count

	Map string `json:"map,omitempty" doc:"the range of a running job in up to 128 parts: * has a result, ! has a failed cell, > in progress, # done, + partly done, . open"`

	Left      []Range `json:"left,omitempty" doc:"the nonces that a failed or cancelled job with a range has not searched, with adjacent ranges merged"`
	LeftCells Uint64  `json:"left_cells,omitempty" doc:"cells or items that a failed or cancelled job has not completed"`

	WaitsFor []string `json:"waits_for,omitempty" doc:"peer IDs of the workers that hold the last cells"`

	Exec *JobExec `json:"exec,omitempty"` // only for the kind exec
}

// Ended reports whether the job is no longer running, or cannot be followed on this node.
func (j *Job) Ended() bool { return j.State != JobRunning }

// Found is one nonce that meets the target.
type Found struct {
	Nonce  Uint64 `json:"nonce"`
	Hash   string `json:"hash"`   // 64 hex digits, most significant first, as block explorers show it
	Worker string `json:"worker"` // "" when not known

	// Value is the JSON text that the program of an exec job reported. Hash is then empty.
	Value string `json:"value,omitempty"`
}

// Event kinds, which are also the event names in streams.
const (
	EventPut    = "put"    // the key has a new value
	EventDel    = "del"    // the key was removed
	EventLost   = "lost"   // a live value lost a conflict to another owner's value
	EventSynced = "synced" // the snapshot is complete, changes follow
	EventGap    = "gap"    // events were missed; in a state stream, a fresh snapshot and synced follow
	eventPing   = "ping"   // keep-alive; Client does not yield it
	eventPong   = "pong"   // the result of pinging a peer
	eventMember = "member" // a member's status changed
	eventJob    = "job"    // a job's progress
	eventError  = "error"  // the error that ends the stream
)

// Event is an event that WatchState yields.
type Event struct {
	ID   Uint64 // node-local event ID, for WatchOptions.Since; 0 in a snapshot and for EventGap
	Kind string // EventPut, EventDel, EventLost, EventSynced or EventGap
	Change
	Gap Gap // set for EventGap
}

// Change is the data of put, del and lost events.
type Change struct {
	Value  Value  `json:"value"`         // the current entry; for del, the tombstone
	Old    *Value `json:"old,omitempty"` // the previous entry; for lost, the losing entry
	Remote bool   `json:"remote"`        // the change came from a peer
	Cause  string `json:"cause,omitempty" doc:"write, rumor, sync, import, expired, forgotten, access, withdrawn or recovered; more causes may be added; absent in a snapshot"`
	Why    string `json:"why,omitempty" doc:"for lost: a human-readable explanation of what decided the conflict"`
}

// Gap is the data of a gap event: the events From through To were not sent. If To is less than From, none were missed.
// Both fields are 0 in the streams of members, locks and rings.
type Gap struct {
	From Uint64 `json:"from"`
	To   Uint64 `json:"to"`
}
