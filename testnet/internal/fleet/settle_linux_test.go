package fleet

// This file ends a step: it reads everything from every running node, and gives it to the checker.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// quiesce repairs the fault, and waits until no request is in progress.
func (f *fleet) quiesce() {
	f.endFault(f.machines...)
	f.stopClients()
	f.requests.Wait()
}

// settle stops the clients and checks the fleet. What spreads by gossip gets time to arrive; everything else must be right at once.
func (f *fleet) settle() {
	f.notef("settling step %d", f.step)
	f.quiesce()
	f.must(f.badReading)
	began := time.Now()
	f.awaitAll("the members", f.checkMembers)
	f.awaitVoters()
	f.checkConsensus()
	f.awaitAll("the jobs", f.checkJobs)
	f.awaitConvergence()
	f.awaitAll("the keys", func(ctx context.Context, m *machine) error { return f.checkKeys(ctx, m, began) })
	f.awaitAll("the ring", f.checkRing)
	f.awaitAll("the services", f.checkCatalog)
	f.awaitAll("the events", f.checkEvents)
	f.awaitAll("good health", checkHealth)
	var watches error
	f.locked(func() { watches = f.history.CheckWatches() })
	f.must(errors.Join(watches, f.history.CheckLeases(), f.history.CheckDeaths(), f.history.CheckJobRuns()))
	f.settled = began
	for _, m := range f.matching(isRunning) {
		m.settled, m.settlements = began, append(m.settlements, settlement{began, time.Now()})
		if _, err := os.Stat(m.home + ".snapshot"); err != nil && f.step > 0 {
			f.snapshot(m)
		}
	}
}

// awaitAll waits until each running machine without a fault has passed a check.
func (f *fleet) awaitAll(what string, check func(context.Context, *machine) error) {
	f.t.Helper()
	pending := f.matching(isWell)
	f.await(what, func(ctx context.Context) error {
		var errs []error
		pending = slices.DeleteFunc(pending, func(m *machine) bool {
			err := check(ctx, m)
			errs = append(errs, err)
			return err == nil
		})
		return errors.Join(errs...)
	})
}

// checkMembers verifies that m sees exactly the running machines as live members.
func (f *fleet) checkMembers(ctx context.Context, m *machine) error {
	members, err := m.client.Members(ctx, api.MemberFilter{})
	if err != nil {
		return err
	}
	statuses := map[string]string{}
	for _, member := range members {
		statuses[member.ID] = member.Status
	}
	for _, other := range f.machines {
		if status := statuses[other.id]; status == "suspect" || (status == "alive") != isRunning(other) {
			return fmt.Errorf("%s shows %s as %q", m.name, other.name, status)
		}
	}
	return nil
}

// awaitVoters waits until all machines name one group, in which exactly the intended voters vote.
func (f *fleet) awaitVoters() {
	var want []string
	for _, v := range f.matching(isVoter) {
		want = append(want, v.name)
	}
	groups := map[string]string{}
	f.awaitAll("the voters", func(ctx context.Context, m *machine) error {
		status, err := m.client.Consensus(ctx)
		if err != nil {
			return err
		}
		var voting []string
		for _, v := range status.Voters {
			if v.Role == "leader" || v.Role == "follower" {
				voting = append(voting, f.nameOf(v.ID))
			}
		}
		if slices.Sort(voting); status.State != "ready" || !slices.Equal(voting, want) {
			return fmt.Errorf("%s shows the group as %s with the voters %v, want %v", m.name, status.State, voting, want)
		}
		groups[status.Group] = m.name
		return nil
	})
	require.Len(f.t, groups, 1, "voter groups, each with a node that names it")
}

// checkConsensus verifies that the lock and the log can be used, and reads the whole log on every machine.
func (f *fleet) checkConsensus() {
	client := f.pick(isRunning)
	f.await("the lock", func(ctx context.Context) error { return f.holdLock(ctx, client, 0) })
	var last uint64
	f.await("an append on "+client.name, func(context.Context) (err error) {
		last, err = f.appendRecord(client, 0)
		return err
	})
	f.awaitAll("the log", func(ctx context.Context, m *machine) error {
		var log []string
		for d, err := range m.client.WithTotalOrder().WatchBroadcast(ctx, api.SubscribeOptions{Replay: true}) {
			switch {
			case err != nil:
				return fmt.Errorf("%s: %w", m.name, err)
			case d.Type == api.EventSubscribed:
				continue
			case d.Event == nil || int(d.Event.Seq) != len(log)+1:
				f.must(fmt.Errorf("the log on %s has the %s %s after record %d", m.name, d.Type, d.ID, len(log)))
			}
			if log = append(log, string(d.Event.Payload)); uint64(len(log)) == last {
				break
			}
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s has delivered only %d of %d records: %w", m.name, len(log), last, ctx.Err())
		}
		f.must(f.history.CheckLog(m.name, log))
		f.history.Log = log
		return nil
	})
}

// awaitConvergence runs wait converged on one holder of each topic.
func (f *fleet) awaitConvergence() {
	done := map[string]bool{}
	for _, m := range f.matching(isRunning) {
		for _, topic := range m.topics {
			if !done[topic] {
				f.run(m, "wait", "converged", "--topic", topic)
				done[topic] = true
			}
		}
	}
}

func (f *fleet) checkKeys(ctx context.Context, m *machine, settled time.Time) error {
	var errs []error
	for _, topic := range m.topics {
		read, err := readKeys(ctx, m, topic, settled)
		if err != nil {
			return err
		}
		errs = append(errs, f.history.CheckKeys(read))
		if w := m.process.watchers[topic]; w != nil {
			errs = append(errs, f.checkWatcher(w, settled))
		}
	}
	return errors.Join(errs...)
}

func (f *fleet) checkRing(ctx context.Context, m *machine) error {
	ring, err := m.client.Ring(ctx, ringName, 1, false)
	if err != nil {
		return fmt.Errorf("%s: %w", m.name, err)
	}
	read := RingRead{Step: f.step, Node: m.name, Members: map[string]bool{}}
	for _, member := range ring.Members {
		read.Members[f.nameOf(member.ID)] = member.Health == "up"
	}
	return f.history.CheckRing(read)
}

func (f *fleet) checkJobs(ctx context.Context, m *machine) error {
	jobs, err := m.client.Jobs(ctx)
	if err != nil {
		return err
	}
	read := JobRead{Step: f.step, Node: m.name, Jobs: map[string]Outcome{}}
	for _, job := range jobs {
		outcome := Outcome{State: job.State}
		for _, found := range job.Found {
			outcome.Results = append(outcome.Results, uint64(found.Nonce))
		}
		read.Jobs[job.ID] = outcome
	}
	return f.history.CheckJobs(read)
}

func (f *fleet) checkEvents(ctx context.Context, m *machine) error {
	f.collectRuns(m)
	var errs []error
	if m.handler != nil {
		errs = append(errs, f.history.CheckEvents(m.handler))
	}
	for _, s := range m.consumers {
		if !m.lagging && f.history.CheckEvents(s) != nil {
			f.consume(ctx, m, s)
			errs = append(errs, f.history.CheckEvents(s))
		}
	}
	return errors.Join(errs...)
}

func checkHealth(ctx context.Context, m *machine) error {
	health, err := m.client.Health(ctx)
	for _, c := range health.Checks {
		if c.Status == node.CheckFail {
			return fmt.Errorf("%s fails the check %s: %s", m.name, c.Name, c.Detail)
		}
	}
	return err
}

// finish lets the lagging consumers catch up, and makes sure that the run has checked something.
func (f *fleet) finish() {
	if slices.ContainsFunc(f.matching(), func(m *machine) bool { return m.ephemeral }) {
		f.runStep("last retirements", (*fleet).awaitEphemeralRetirements)
	}
	for _, m := range f.machines {
		m.lagging = false
	}
	f.awaitAll("the events of the lagging consumers", f.checkEvents)
	h := &f.history
	writes := len(slices.DeleteFunc(slices.Clone(h.Writes), func(w *Write) bool { return !h.binding(w.Request) }))
	events := len(slices.DeleteFunc(slices.Clone(h.Events), func(e *Event) bool { return !h.binding(e.Request) }))
	f.logf("checked %d of %d writes, %d of %d events, %d records, %d leases and %d jobs; %d of %d machines remain, %d of them original",
		writes, len(h.Writes), events, len(h.Events), len(h.Log), len(h.Leases), len(h.Jobs),
		len(f.matching()), len(f.machines), len(f.matching(isOriginal)))
	require.GreaterOrEqual(f.t, min(writes, events), *nodesFlag, "acknowledged writes and events")
	require.NotEmpty(f.t, h.JobRuns, "recorded runs of the job's program")
}
