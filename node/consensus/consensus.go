// This file holds the Client, its life cycle, and the operations on the group itself.

package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"golang.org/x/sync/errgroup"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// Limits of a Config.
const (
	MaxVoters          = group.MaxVoters
	MinElectionTimeout = 200 * time.Millisecond
	MaxElectionTimeout = 6 * time.Second // the default TTL of a lock is ten times as long
)

// Config configures a Client. Start from DefaultConfig.
type Config struct {
	// Voters lists up to MaxVoters peers that found the group; use 3 or 5. It must be the same on all of them, and founding needs them
	// all. Afterwards the list only tells a node where to learn the present voters. Default none, which turns consensus off.
	Voters []peer.ID
	// Clients lists the peers that may take locks and append records in a non-private network, beside the voters. Only voters use it. Any peer
	// may read. In a network with authorities every member is a client, unless a write rule for "~/.p2pnode/consensus" names some.
	Clients []peer.ID
	// AnyClient makes every peer of a non-private network a client.
	AnyClient bool
	// TrustMembers lets a node of a non-private network learn the group from any member, if the peers in Voters do not lead to it. Otherwise it
	// learns the group only from voters that it knows and from clients.
	TrustMembers bool
	// Topic is the state topic on which the voters publish. It must be the same on all nodes. Default "", the replica's first topic.
	Topic string
	// Dir is an existing directory for a voter's log, and for the group that the node knows. It is required with Voters.
	Dir string
	// ElectionTimeout is how long a follower waits for a silent leader. Heartbeats are sent ten times as often. Default 1 s, as in etcd.
	// It should be the same on all nodes, and at least ten round trips between voters.
	ElectionTimeout time.Duration
	// Logger receives changes of leader and of this node's role. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// DefaultConfig returns the Config with the defaults documented on each field.
func DefaultConfig() Config { return Config{ElectionTimeout: time.Second} }

// Validate returns an error that lists every invalid field of c, or nil.
func (c *Config) Validate() error {
	var errs []error
	if len(c.Voters) > MaxVoters {
		errs = append(errs, fmt.Errorf("consensus: Voters has %d peers; the limit is %d", len(c.Voters), MaxVoters))
	}
	if len(c.Voters) > 0 && c.Dir == "" {
		errs = append(errs, errors.New("consensus: Dir must be set together with Voters"))
	}
	if c.ElectionTimeout < MinElectionTimeout || c.ElectionTimeout > MaxElectionTimeout {
		errs = append(errs, fmt.Errorf("consensus: ElectionTimeout %s must be from %s to %s", c.ElectionTimeout, MinElectionTimeout, MaxElectionTimeout))
	}
	return errors.Join(errs...)
}

// ProtocolID returns the protocol on which nodes send requests to the voters. A request that waits for a lock keeps its stream open, so
// a host's resource manager should allow a peer about 200 such streams.
func ProtocolID(network string) protocol.ID { return group.CallProtocol(network) }

// Client is one node's access to the group. If the node is a voter, the Client also runs its Raft node. Its methods are safe for
// concurrent use.
type Client struct {
	group   *group.Group
	service *service
}

// New returns the Client of a replica. It starts nothing. Without voters it registers no protocol and sends nothing, and its requests
// fail with ErrNotConfigured.
func New(r *replica.Replica, cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return newClient(r, group.Config{
		Voters: cfg.Voters, Clients: cfg.Clients, AnyClient: cfg.AnyClient, Topic: cfg.Topic, Dir: cfg.Dir,
		ElectionTimeout: cfg.ElectionTimeout, Logger: cfg.Logger, TrustMembers: cfg.TrustMembers,
	})
}

func newClient(r *replica.Replica, cfg group.Config) (*Client, error) {
	s := newService()
	cfg.MaxLease = fsm.MaxTTL
	g, err := group.New(r, cfg, s)
	if err != nil {
		return nil, err
	}
	s.bind(g)
	return &Client{g, s}, nil
}

// Run takes part in the group until ctx ends, and returns nil after its goroutines have ended. A failure of this node's voter, such as a
// full disk, does not end Run; Status reports it.
func (c *Client) Run(ctx context.Context) error {
	tasks, inner := errgroup.WithContext(ctx)
	tasks.Go(func() error { return c.group.Run(inner) })
	if c.group.Configured() {
		tasks.Go(func() error { return c.service.run(inner, c.group) })
	}
	if err := tasks.Wait(); ctx.Err() == nil && !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// StepDown hands the leadership of the group to another voter, if this node has it. Call it before ending Run, to spare the group an
// election timeout. It blocks for at most one election timeout.
func (c *Client) StepDown(ctx context.Context) { c.group.StepDown(ctx) }

// AddVoter adds p to the group, and returns once p has caught up and votes. p must be running and list itself in its Config.Voters, and
// this node must be a voter. It does nothing if p is a voter already.
func (c *Client) AddVoter(ctx context.Context, p peer.ID) error { return c.group.AddVoter(ctx, p) }

// RemoveVoter removes p from the group, unless the connected voters would then not be a majority. This node must be a voter.
func (c *Client) RemoveVoter(ctx context.Context, p peer.ID) error {
	return c.group.RemoveVoter(ctx, p)
}

// Reset discards this node's log and the group that it knows. A voter then rejoins as after the loss of its disk. Use it when founding
// is stuck, when the log is damaged, and after ErrReplaced. Resetting a majority of the voters loses the group.
func (c *Client) Reset(ctx context.Context) error { return c.group.Reset(ctx) }

// Recover founds a successor group from this voter's log, with this node as its only voter. Use it on one survivor after a majority is
// lost for good; the caller must make sure of that. Acknowledged records that this voter had not received are lost, and all sessions end.
// Recover is refused while the group has a leader, except after ErrRolledBack.
func (c *Client) Recover(ctx context.Context) error { return c.group.Recover(ctx) }
