// This file lists the features of a node, and collects what they report.

package node

import (
	"context"
	"errors"

	"github.com/p2pnode/p2pnode/node/internal/catalog"
	"github.com/p2pnode/p2pnode/node/internal/feature"
	"github.com/p2pnode/p2pnode/node/internal/identity"
	"github.com/p2pnode/p2pnode/node/internal/join"
	"github.com/p2pnode/p2pnode/node/internal/members"
	"github.com/p2pnode/p2pnode/node/internal/replication"
	"github.com/p2pnode/p2pnode/node/internal/storage"
	"github.com/p2pnode/p2pnode/node/internal/voters"
)

// makeFeatures lists the parts of the node, whose components must exist. Health checks, and the steps of a graceful leave, follow the
// order of the list.
func (n *Node) makeFeatures() {
	n.monitor = members.Monitor{
		Replica: n.replica, Gate: n.gate, MaxClockSkew: n.cfg.Membership.MaxClockSkew, IsOpen: n.isOpen,
		ForgetAfter: n.cfg.Membership.ForgetAfter, Dir: n.cfg.DataDir, Log: n.log, Diagnose: n.reportIfReady, OuterIP: n.outerIP,
	}
	checkIdentity, replicate := n.identityGuard().Features()
	n.features = []feature.Feature{
		checkIdentity,
		replicate,
		storage.Feature(n.replica, n.cfg.DataDir, n.damaged),
		{Report: n.reportAccess, Ready: n.checkAdmitted},
		n.admissionFeature(),
		n.bootstrap.FirstSync(n.replica, n.syncSources()),
		replication.Contact(n.replica, n.isOpen),
		n.monitor.Feature(),
		n.bootstrap.Feature(n.replica),
		replication.KeysAtRisk(n.replica, n.topics),
		replication.MembersBehind(n.replica),
		replication.SlowLinks(n.replica),
		replication.SlowUplink(n.replica),
		voters.Feature(n.consensus),
		replication.Feature(n.replica),
		n.topics.Feature(),
		{Report: n.reportCallbacks},
		catalog.Feature(n.services),
		join.Discovery(n.discovery, n.cfg.DataDir, n.log),
		n.nat.Feature(n.info.Started),
		n.rendezvousFeature(),
		n.coordinates.Feature(),
		{Run: n.runHandlers, Metrics: n.handlerMetrics},
		{Run: func(ctx context.Context) error { n.queries.Run(ctx); return nil }, Metrics: n.queryMetrics},
		{Run: n.networkFilter.Run, Report: n.refused.Report, Metrics: n.refused.Metrics},
		{Report: n.reportSecret},
		{Report: n.reportRefusedPeer},
		{Metrics: n.pubsub.Metrics},
		n.nameserver.Feature(),
		catalog.Readiness(n.services, n.cfg.servesCatalog()),
		{Run: n.describe, Report: n.reportAddress},
		{Run: n.openHost},
		{Run: n.relayWhilePublic},
		{Run: n.followRecords},
		{Run: n.followDepartures},
		{Run: n.followRoles},
		{Run: n.awaitReady, Metrics: n.ownMetrics},
	}
}

func (n *Node) identityGuard() *identity.Guard {
	return &identity.Guard{Replica: n.replica, Seeds: &n.bootstrap, KeyCheck: n.ownKeyCheck, Log: n.log}
}

// report collects the problems and health checks of all features. health is whether the caller uses the checks.
func (n *Node) report(ctx context.Context, health bool) (r feature.Report, err error) {
	r.Health = health
	r.Members, err = n.replica.Members(ctx)
	for _, f := range n.features {
		if err == nil && f.Report != nil {
			err = f.Report(ctx, &r)
		}
	}
	n.nameGoFields(&r)
	return r, err
}

// public turns the error of a feature into an *Error, also among joined errors. Every exported function that can return one calls it.
func public(err error) error {
	e, ok := errors.AsType[*feature.Error](err)
	if _, converted := err.(*Error); converted || !ok {
		return err
	}
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return errors.Join(convert(joined.Unwrap(), public)...)
	}
	return publicError(e)
}

func publicError(e *feature.Error) *Error {
	converted := NewError(e.Code, e.Err, e.Detail, e.Hint)
	converted.Lines = e.Lines
	return converted
}

// convert maps a slice. The result is nil only if all is.
func convert[From, To any](all []From, one func(From) To) []To {
	if all == nil {
		return nil
	}
	converted := make([]To, len(all))
	for i, x := range all {
		converted[i] = one(x)
	}
	return converted
}
