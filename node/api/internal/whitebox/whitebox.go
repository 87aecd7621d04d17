// Package whitebox gives the tests of package api the few internals that they need. Those tests are in package api_test, because
// a single test file in package api, even an export_test.go, makes Go compile that large package twice. Package api sets the
// variables.
package whitebox

import (
	"context"
	"io"
	"iter"
	"net"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/nonce"
)

// Ping is the type of node.Node.Ping.
type Ping = func(context.Context, peer.ID) (node.Pong, error)

// Source yields the items of a stream.
type Source[T any] = func(context.Context) iter.Seq2[T, error]

// Server points into an api.Server. A test may replace its handlers, listeners and the node's metrics before it serves.
type Server struct {
	Routes                                  *http.ServeMux
	Handler, ProbeHandler                   *http.Handler
	Listener, ProbeListener, ConsulListener *net.Listener
	Metrics                                 *func() []node.Metric

	// These convert an error of the node to an *api.Error.
	Fail       func(err error, key string) error
	FailAccess func(ctx context.Context, err error, id peer.ID) error
	FailFlush  func(err error) error

	// These answer a request with a stream.
	RelayJob         func(huma.Context, Source[nonce.Progress])
	RelayState       func(huma.Context, Source[replica.Event])
	RelayTransitions func(huma.Context, Source[replica.Transition])

	// AwaitAll is the wait of a write for all holders.
	AwaitAll func(ctx context.Context, waitSeen func(context.Context, int) (seen, of int, err error)) error
	// SubmitOnce calls submit unless the Idempotency-Key is remembered.
	SubmitOnce func(key string, submit func() (nonce.JobID, error)) (nonce.JobID, error)
	// PeerPage returns an api.Page[api.Peer].
	PeerPage func(ctx context.Context, ping Ping, connected []node.Peer, noPing bool) any

	Schemas func() huma.Registry
	// Clients counts the running requests that have a token, and the TCP connections that have not sent one.
	Clients func() (withToken, withoutToken int)
}

// The values of type any have the types of package api that the comments name.
var (
	ServerOf func(server any) Server          // *Server
	ConnOf   func(client any) *apiclient.Conn // *Client

	ChangeOf    func(replica.Event) any                        // Change
	SumByWorker func([]nonce.Contribution, []nonce.Worker) any // []JobWorker

	AccessListOf func(replica.AccessList) any               // AccessList
	JobOf        func(nonce.Progress) any                   // Job
	StatusOf     func(node.Status) any                      // Status
	ProbeResult  func(...node.Check) (status int, body any) // Health
	Definition   func(spec any) (nonce.Job, error)          // *JobSpec

	AgreementsOf  func(replica.Digest, []replica.Agreement, map[peer.ID]string) any                    // Agreements
	MemberStoryOf func(replica.Member, node.Reach, time.Duration, []replica.Transition, []float64) any // MemberStory
	ProofOf       func(network, topic string, p gossipstate.Proof) (any, error)                        // Proof
	Pongs         func(ctx context.Context, ping Ping, id peer.ID, name string, count int) any         // iter.Seq2[Pong, error]
	ReportLine    func(int, *replica.Snapshot, replica.ImportResult, error) (any, error)               // *ImportReport

	AwaitJob       func(ctx context.Context, find func() error) error
	FindMember     func(members []replica.Member, who string) (peer.ID, error)
	ProcessCheck   func(started time.Time, stuck error) node.Check
	WriteSnapshots func(io.Writer, node.Info, replica.ExportOptions, iter.Seq2[*replica.Snapshot, error]) error

	Encode          func(w io.Writer, response any) error
	Decode          func(text []byte, response any) error
	ReencodeCursor  func(text string) (string, error)
	OpenSocket      func(addr, path string, restrict func(fd uintptr) error) (net.Listener, error)
	ResponseSchemas func(document map[string]any) map[string]map[string]any
	Scopes          func() map[string]string // the scope that each route needs
)
