// Package description maintains what a node publishes about itself on the topic members: its name, tags, addresses and coordinate,
// which change independently.
package description

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/event"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/core/record"
	"github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// The reserved tags, and the keys of a description.
const (
	WorkTag  = "work"   // marks nodes that work on jobs; set by work.enabled
	RelayTag = "relay"  // marks nodes that run a relay; set by network.relay_service
	TrustTag = "trusts" // the id suffixes of the node's configured authorities

	AddrsKey  = "node.addrs" // the owner's signed peer record
	IPKey     = "node.ip"    // the address that it has chosen
	TagsKey   = "node.tags"
	TopicsKey = "node.topics"
)

// Self is this node's description. Call Load, create the replica from its result, and set Replica. It is then safe for concurrent use.
type Self struct {
	Name, Agent string
	Reserved    map[string]string // the reserved tags that never change
	Dir         string            // the data directory, or ""
	Log         *slog.Logger
	Replica     *replica.Replica
	ChooseIP    func(advertised []multiaddr.Multiaddr) string // returns the value of IPKey

	state    atomic.Pointer[selfState]
	updating chan struct{} // held during update
}

// Load returns the first description, which has the configured tags with the changes of earlier runs.
func (d *Self) Load(tags map[string]string, works bool, addrs, coordinate []byte) replica.Description {
	d.updating = make(chan struct{}, 1)
	d.state.Store(&selfState{
		tags: d.loadTags(tags, works), configured: tags, works: works, coordinate: coordinate,
		addrs: addrs, ip: d.ChooseIP(decodeRecord(addrs).Addrs),
	})
	return d.description(d.state.Load())
}

// Works reports whether the node offers to work on jobs.
func (d *Self) Works() bool { return d.state.Load().works }

// IP returns the value of IPKey, or "" before Load.
func (d *Self) IP() string {
	if s := d.state.Load(); s != nil {
		return s.ip
	}
	return ""
}

// SetCoordinate publishes an encoded coordinate.
func (d *Self) SetCoordinate(ctx context.Context, at []byte) error {
	return d.update(ctx, func(s *selfState) (func(), error) { s.coordinate = at; return nil, nil })
}

// selfState holds the parts of this node's description that change at run time. Its maps and slices are replaced, never modified.
type selfState struct {
	tags       map[string]string // without the reserved tags
	configured map[string]string // NodeConfig.Tags, as last loaded
	works      bool              // WorkConfig.Enabled, as last loaded
	addrs      []byte            // the signed peer record
	ip         string            // the value of IPKey
	coordinate []byte            // nil unless network.coordinates is set
}

// description returns the full description of this node in state s.
func (d *Self) description(s *selfState) replica.Description {
	return replica.Description{
		Name: d.Name, Agent: d.Agent, Tags: d.withReservedTags(s.tags, s.works),
		Addrs: s.addrs, IP: s.ip, Coordinate: s.coordinate,
	}
}

// update lets change edit a copy of the current state, and publishes the result. Replica.Describe replaces the whole description,
// so every change must go through here. If the publication fails, the state is unchanged and undo, which may be nil, is called.
func (d *Self) update(ctx context.Context, change func(*selfState) (undo func(), err error)) error {
	// Generation waits for the first publication and fails once the node has stopped, when it no longer owns its data directory.
	if _, err := d.Replica.Generation(ctx); err != nil {
		return err
	}
	select {
	case d.updating <- struct{}{}:
		defer func() { <-d.updating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	next := *d.state.Load()
	undo, err := change(&next)
	if err == nil {
		err = d.Replica.Describe(ctx, d.description(&next))
	}
	if err == nil {
		d.state.Store(&next)
	} else if undo != nil {
		undo()
	}
	return err
}

// describeRetry is the delay before retrying a failed publication of this node's addresses (guess).
const describeRetry = time.Minute

// reviewEvery is how often the choice of address is reviewed. libp2p reviews the host's addresses as often.
const reviewEvery = 5 * time.Second

// InitialAddrs returns the host's signed peer record, or nil if it has none yet. With the record in its first publication, a
// starting node costs every member one update instead of two.
func InitialAddrs(h host.Host) []byte {
	book, ok := peerstore.GetCertifiedAddrBook(h.Peerstore())
	if !ok {
		return nil
	}
	envelope := book.GetPeerRecord(h.ID())
	if envelope == nil {
		return nil
	}
	addrs, _ := envelope.Marshal() // PublishAddrs reports a failure
	return addrs
}

// PublishAddrs publishes this node's addresses and its choice among them, and again whenever either changes.
// It calls published each time.
func (d *Self) PublishAddrs(ctx context.Context, published func()) error {
	sub, err := d.Replica.Host().EventBus().Subscribe(new(event.EvtLocalAddressesUpdated))
	if err != nil {
		return fmt.Errorf("watching own addresses: %w", err)
	}
	defer sub.Close()
	review := time.Tick(reviewEvery)
	var addrs []byte
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-again:
		case <-review:
			if again != nil || d.ChooseIP(decodeRecord(addrs).Addrs) == d.IP() {
				continue
			}
		case e := <-sub.Out(): // the first event carries the current addresses
			envelope := e.(event.EvtLocalAddressesUpdated).SignedPeerRecord
			if envelope == nil {
				continue
			}
			if addrs, err = envelope.Marshal(); err != nil {
				return fmt.Errorf("encoding own peer record: %w", err)
			}
		}
		failing := again != nil
		again = nil
		switch err := d.setAddrs(ctx, addrs); {
		case err == nil:
			published()
		case ctx.Err() != nil || errors.Is(err, replica.ErrStopped):
			return feature.IgnoreShutdown(err)
		default: // for example a full disk; the previous record stays in use
			if !failing {
				d.Log.Warn("cannot publish this node's addresses; will retry", "error", err, "every", describeRetry)
			}
			again = time.After(describeRetry)
		}
	}
}

func (d *Self) setAddrs(ctx context.Context, addrs []byte) error {
	return d.update(ctx, func(s *selfState) (func(), error) {
		s.addrs, s.ip = addrs, d.ChooseIP(decodeRecord(addrs).Addrs)
		return nil, nil
	})
}

// MaxRecord is the maximum size of a peer record, in bytes. Nodes neither publish nor read larger ones.
const MaxRecord = 4 << 10

// AddrsOf returns the addresses in a signed peer record, or nil if the record is not that of the value's owner. It does not
// verify the record's signature, because the owner's signature on the state already covers it.
func AddrsOf(v replica.Value) []multiaddr.Multiaddr {
	if rec := decodeRecord(v.Value); rec.PeerID == v.Owner {
		return rec.Addrs
	}
	return nil
}

// decodeRecord returns the zero value if signed is too large or malformed.
func decodeRecord(signed []byte) (rec peer.PeerRecord) {
	if len(signed) > MaxRecord {
		return rec
	}
	envelope, err := record.UnmarshalEnvelope(signed)
	if err != nil || rec.UnmarshalRecord(envelope.RawPayload) != nil {
		return peer.PeerRecord{}
	}
	return rec
}
