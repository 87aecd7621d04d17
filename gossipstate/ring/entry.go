// This file holds what a member publishes, and its encoding.

package ring

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// Prefix is followed by a ring's name in the key of a member's Entry.
const Prefix = gossipstate.LayerPrefix + "ring/"

// Limits.
const (
	MaxWeight    = 64 // a member's score takes one hash per unit of weight
	MaxReplicas  = 16 // the longest preference list
	MaxRings     = 16 // the rings of one node
	maxDownAfter = 30 * 24 * time.Hour
)

var (
	// ErrInvalid is wrapped by the errors for an argument that is out of range.
	ErrInvalid = errors.New("invalid ring argument")
	// errMalformed is wrapped by the errors of Decode.
	errMalformed = errors.New("malformed ring entry")
)

// Options are the settings with which a node joins a ring. Start from DefaultOptions.
type Options struct {
	// Weight, 1 to MaxWeight, is the member's share of the partitions relative to the other members of its zone.
	Weight int
	// Zone names a failure domain, such as a rack. The replicas of a key are spread over zones before weights count. It is "" or a name
	// that gossipstate.CheckName accepts. All members with "" form one zone.
	Zone string
	// DownAfter is how long the member remains an owner after it has died or stopped: 0 to maxDownAfter, in whole milliseconds.
	DownAfter time.Duration
	// Handoff makes the member copy its partitions before it serves them, and stay until the others have copied them when it leaves.
	// The application must then report its progress by calling Ready.
	Handoff bool
}

// DefaultOptions returns weight 1, no zone, no handoff and a DownAfter of 10 minutes, which is a guess: it outlasts a reboot.
func DefaultOptions() Options { return Options{Weight: 1, DownAfter: 10 * time.Minute} }

// Validate returns ErrInvalid or a *gossipstate.NameError for the first field that is out of range.
func (o Options) Validate() error {
	switch {
	case o.Weight < 1 || o.Weight > MaxWeight:
		return fmt.Errorf("%w: the weight is %d; it must be 1 to %d", ErrInvalid, o.Weight, MaxWeight)
	case o.DownAfter < 0 || o.DownAfter > maxDownAfter || o.DownAfter%time.Millisecond != 0:
		return fmt.Errorf("%w: down-after is %s; it must be 0 to %.0fh, in whole milliseconds", ErrInvalid, o.DownAfter, maxDownAfter.Hours())
	case o.Zone != "":
		return gossipstate.CheckName("zone", o.Zone)
	}
	return nil
}

// CheckReplicas returns ErrInvalid unless r is 1 to MaxReplicas.
func CheckReplicas(r int) error {
	if r < 1 || r > MaxReplicas {
		return fmt.Errorf("%w: the number of replicas is %d; it must be 1 to %d", ErrInvalid, r, MaxReplicas)
	}
	return nil
}

// State is a member's stage in the handoff. A member passes through the states in order. Without handoff it is always Active.
type State uint8

// The states. A member receives writes in all of them.
const (
	Joining State = iota + 1 // it copies its partitions, and serves no reads
	Active                   // it serves reads
	Leaving                  // it serves reads while the others copy its partitions
	Drained                  // it serves no reads, and is about to delete its entry
)

// String returns the name of the state in lower case.
func (s State) String() string {
	if s < Joining || s > Drained {
		return fmt.Sprintf("state %d", uint8(s))
	}
	return [...]string{"joining", "active", "leaving", "drained"}[s-Joining]
}

// Fingerprint identifies a Table.
type Fingerprint [16]byte

// String returns 32 hexadecimal digits.
func (f Fingerprint) String() string { return hex.EncodeToString(f[:]) }

// ParseFingerprint is the inverse of Fingerprint.String. The error is ErrInvalid.
func ParseFingerprint(s string) (Fingerprint, error) {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(Fingerprint{}) {
		return Fingerprint{}, fmt.Errorf("%w: fingerprint %.40q must be 32 hexadecimal digits", ErrInvalid, s)
	}
	return Fingerprint(b), nil
}

// Entry is what a member publishes about itself in one ring.
type Entry struct {
	Options
	State State
	// Settled reports that all live nodes have seen State, so that other members may rely on it.
	Settled bool
	// Epoch is chosen at random when the member joins. It tells one membership of a node from the next.
	Epoch uint64
	// Ready is the latest table for which the member has reported that it holds all that it needs. Leaving members wait for it.
	Ready Fingerprint
}

const (
	flagHandoff = 1 << iota
	flagSettled
)

// headerSize is the size of an encoded Entry without its zone.
const headerSize = 32

// Encode returns the value that publishes e, whose Options must be valid.
func (e Entry) Encode() []byte {
	b := []byte{byte(e.State), bitIf(e.Handoff, flagHandoff) | bitIf(e.Settled, flagSettled), byte(e.Weight), byte(len(e.Zone))}
	b = binary.BigEndian.AppendUint32(b, uint32(e.DownAfter.Milliseconds()))
	b = binary.BigEndian.AppendUint64(b, e.Epoch)
	return append(append(b, e.Ready[:]...), e.Zone...)
}

func bitIf(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

// Decode is the inverse of Entry.Encode. It ignores unknown flags and trailing bytes. The error is errMalformed.
func Decode(b []byte) (Entry, error) {
	if len(b) < headerSize || len(b) < headerSize+int(b[3]) {
		return Entry{}, fmt.Errorf("%w: it is truncated at %d bytes", errMalformed, len(b))
	}
	e := Entry{
		Weight: int(b[2]), Zone: string(b[headerSize : headerSize+int(b[3])]), Handoff: b[1]&flagHandoff != 0,
		DownAfter: time.Duration(binary.BigEndian.Uint32(b[4:])) * time.Millisecond,
		State:     State(b[0]), Settled: b[1]&flagSettled != 0, Epoch: binary.BigEndian.Uint64(b[8:]), Ready: Fingerprint(b[16:headerSize]),
	}
	if e.State < Joining || e.State > Drained {
		return Entry{}, fmt.Errorf("%w: unknown %s", errMalformed, e.State)
	}
	if err := e.Validate(); err != nil {
		return Entry{}, fmt.Errorf("%w: %v", errMalformed, err)
	}
	return e, nil
}
