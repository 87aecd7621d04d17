package api

// This file fills in package whitebox, which only this package's tests use.

import (
	"context"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
	"github.com/p2pnode/p2pnode/node/internal/apiclient"
	"github.com/p2pnode/p2pnode/nonce"
)

func init() {
	whitebox.ServerOf = func(s any) whitebox.Server { return s.(*Server).internals() }
	whitebox.ConnOf = func(c any) *apiclient.Conn { return &c.(*Client).conn }
	whitebox.ChangeOf = func(e replica.Event) any { return changeOf(e) }
	whitebox.SumByWorker = func(parts []nonce.Contribution, live []nonce.Worker) any { return sumByWorker(parts, live) }
	whitebox.AccessListOf = func(l replica.AccessList) any { return accessListOf(l) }
	whitebox.AgreementsOf = func(own replica.Digest, answers []replica.Agreement, names map[peer.ID]string) any {
		return agreementsOf(own, answers, names)
	}
	whitebox.JobOf = func(p nonce.Progress) any { return jobOf(p, "main") }
	whitebox.MemberStoryOf = func(m replica.Member, reach node.Reach, skew time.Duration, story []replica.Transition, phi []float64) any {
		return memberStoryOf(memberOf(node.Member{Member: m}, reach, skew), story, phi)
	}
	whitebox.ProofOf = func(network, topic string, p gossipstate.Proof) (any, error) { return proofOf(network, topic, p) }
	whitebox.StatusOf = func(st node.Status) any { return statusOfNode(st) }
	whitebox.ProbeResult = func(checks ...node.Check) (int, any) {
		out := probeResult(checks)
		return out.Status, out.Body
	}
	whitebox.Pongs = func(ctx context.Context, ping whitebox.Ping, id peer.ID, name string, count int) any {
		return pongs(ctx, ping, id, name, count)
	}
	whitebox.ReportLine = func(line int, s *replica.Snapshot, result replica.ImportResult, err error) (any, error) {
		report := new(ImportReport)
		return report, report.take(line, s, result, err)
	}
	whitebox.Definition = func(spec any) (nonce.Job, error) { return definition(spec.(*JobSpec)) }
	whitebox.AwaitJob = awaitJob
	whitebox.FindMember = findMember
	whitebox.ProcessCheck = processCheck
	whitebox.WriteSnapshots = writeSnapshots
	whitebox.Encode = encodeResponse
	whitebox.Decode = decode
	whitebox.OpenSocket = openSocket
	whitebox.ResponseSchemas = responseSchemas
	whitebox.ReencodeCursor = func(text string) (string, error) {
		c, err := parseCursor(text)
		return c.String(), err
	}
	whitebox.Scopes = func() map[string]string {
		all := map[string]string{}
		for route, need := range permissions {
			all[route] = need.scope.String()
		}
		return all
	}
}

func (s *Server) internals() whitebox.Server {
	return whitebox.Server{
		Routes: s.routes, Handler: &s.handler, ProbeHandler: &s.probes,
		Listener: &s.listener, ProbeListener: &s.probesOn, ConsulListener: &s.consulOn,
		Metrics:    (*func() []node.Metric)(&s.metrics.node),
		Fail:       func(err error, key string) error { return s.fail(err, key) },
		FailAccess: func(ctx context.Context, err error, id peer.ID) error { return s.failAccess(ctx, err, id) },
		FailFlush:  func(err error) error { return s.failFlush(err) },
		AwaitAll: func(ctx context.Context, waitSeen func(context.Context, int) (int, int, error)) error {
			c := confirmation{s: s, holders: -1, deadline: time.Now().Add(maxWait)}
			if _, e := c.awaitHolders(ctx, waitSeen, "it was written"); e != nil {
				return e
			}
			return nil
		},
		SubmitOnce: func(key string, submit func() (nonce.JobID, error)) (nonce.JobID, error) {
			return s.submitted.do(key, submission{}, submit)
		},
		PeerPage: func(ctx context.Context, ping whitebox.Ping, connected []node.Peer, noPing bool) any {
			return s.peerPage(ctx, ping, connected, &peersInput{NoPing: noPing})
		},
		RelayJob:         func(hc huma.Context, progress whitebox.Source[nonce.Progress]) { s.relayJob(hc, "main", progress) },
		RelayTransitions: s.relayTransitions,
		RelayState: func(hc huma.Context, events whitebox.Source[replica.Event]) {
			w := stateWriter{server: s, omits: new(watchInput).omits}
			relay(s, hc, events, w.write)
		},
		Schemas: func() huma.Registry {
			api := humago.New(http.NewServeMux(), s.humaConfig())
			s.register(api)
			return api.OpenAPI().Components.Schemas
		},
		Clients: func() (withToken, withoutToken int) {
			s.tokens.mu.Lock()
			defer s.tokens.mu.Unlock()
			return len(s.tokens.requests), s.strangers.Len()
		},
	}
}
