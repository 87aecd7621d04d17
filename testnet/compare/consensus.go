package main

// This file measures a consensus group: failover, throughput and lock handover.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	writeGap     = 10 * time.Millisecond // between attempts to commit during a failover; etcd drops those that reach a dead leader
	groupWriters = 256
	writeFor     = 10 * time.Second
	lockHolders  = 21
	lockHeld     = "0.3" // seconds; long enough for the next holder to be waiting
)

func groupMeasures(o options) []measure {
	const untilCommit = ", until a write through another voter commits"
	return []measure{
		{name: "leader-crash", family: voters, nodes: groupSize, what: fmt.Sprintf("%d times kill -9 of the leader", o.faults) + untilCommit,
			run: func(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
				return s.failovers(ctx, cl, s.settle, cl.kill, cl.restart)
			}},
		{name: "leader-silent", family: voters, nodes: groupSize, needs: needsBreaker,
			what: fmt.Sprintf("%d times all packets of the leader dropped", o.faults) + untilCommit,
			run: func(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
				net := cl.net.(breaker)
				return s.failovers(ctx, cl, s.settle,
					func(i int) (time.Time, error) { return time.Now(), net.silence(i) },
					func(_ context.Context, i int) error { return net.heal(i) })
			}},
		{name: "commit", family: voters, nodes: groupSize, run: commitRate,
			what: fmt.Sprintf("%d writers, spread over the voters, commit values of %d B for %v", groupWriters, payloadBytes, writeFor)},
		{name: "lock", family: voters, nodes: groupSize, run: lockHandover,
			what: fmt.Sprintf("%d commands queue for one lock; from the end of one program to the start of the next", lockHolders)},
	}
}

// failovers fails the leader repeatedly, and times the first commit after each fault.
func (s *session) failovers(ctx context.Context, cl *cluster, settle time.Duration,
	fail func(int) (time.Time, error), repair func(context.Context, int) error,
) ([]figure, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(s.faults)*(settle+s.patience))
	defer cancel()
	var times []float64
	for range s.faults {
		if err := pause(ctx, settle); err != nil {
			return nil, err
		}
		leader, err := leaderOf(ctx, cl)
		if err != nil {
			return nil, err
		}
		write, err := cl.members[(leader+1)%groupSize].(voter).writer()
		if err != nil {
			return nil, err
		}
		failed, err := fail(leader)
		if err != nil {
			return nil, err
		}
		committed, err := firstCommit(ctx, write)
		if err != nil {
			return nil, err
		}
		times = append(times, committed.Sub(failed).Seconds())
		if err := repair(ctx, leader); err != nil {
			return nil, err
		}
		if err := cl.whole(ctx); err != nil {
			return nil, err
		}
	}
	return timeFigures(times), nil
}

func leaderOf(ctx context.Context, cl *cluster) (int, error) {
	for {
		for i, m := range cl.members {
			if leads, err := m.(voter).leads(ctx); leads || err != nil {
				return i, err
			}
		}
		if err := pause(ctx, pollCluster); err != nil {
			return 0, fmt.Errorf("waiting for a leader: %w", err)
		}
	}
}

// firstCommit starts a write every writeGap, and returns when the first of them succeeded.
func firstCommit(ctx context.Context, write func(context.Context) error) (time.Time, error) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first atomic.Pointer[time.Time]
	for ctx.Err() == nil {
		attempts.Go(func() {
			if write(ctx) == nil {
				first.CompareAndSwap(nil, new(time.Now()))
				cancel()
			}
		})
		_ = pause(ctx, writeGap)
	}
	if first.Load() == nil {
		return time.Time{}, fmt.Errorf("no write was committed: %w", ctx.Err())
	}
	return *first.Load(), nil
}

func commitRate(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	if err := pause(ctx, s.settle); err != nil {
		return nil, err
	}
	var writers errgroup.Group
	latencies := make([][]float64, groupWriters)
	began := time.Now()
	for w := range groupWriters {
		writers.Go(func() error {
			write, err := cl.members[w%groupSize].(voter).writer()
			for err == nil && time.Since(began) < writeFor {
				sent := time.Now()
				err = write(ctx)
				latencies[w] = append(latencies[w], time.Since(sent).Seconds())
			}
			return err
		})
	}
	if err := writers.Wait(); err != nil {
		return nil, err
	}
	took := time.Since(began)
	var all []float64
	for _, l := range latencies {
		all = append(all, l...)
	}
	return []figure{
		{name: "commits a second", value: float64(len(all)) / took.Seconds(), ratio: true},
		{name: "p99", value: quantile(all, 0.99), unit: "s", digits: 3, ratio: true},
	}, nil
}

func lockHandover(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	ctx, cancel := context.WithTimeout(ctx, s.settle+s.patience)
	defer cancel()
	if err := pause(ctx, s.settle); err != nil {
		return nil, err
	}
	log := filepath.Join(cl.dir, "holders")
	var holders errgroup.Group
	for i := range lockHolders {
		holders.Go(func() error {
			const script = `date +%s.%N >>"$0"; sleep "$1"; date +%s.%N >>"$0"`
			if out, err := cl.members[i%groupSize].(voter).locked(ctx, "sh", "-c", script, log, lockHeld).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, lastWords(string(out)))
			}
			return nil
		})
	}
	err := holders.Wait()
	times, readErr := os.ReadFile(log)
	if err := errors.Join(err, readErr); err != nil {
		return nil, err
	}
	gaps, err := handovers(string(times))
	return timeFigures(gaps), err
}

// handovers returns the time from each holder's end to the next one's start. log lists the start and the end of each, in seconds.
func handovers(log string) (gaps []float64, err error) {
	var previous float64
	for i, field := range strings.Fields(log) {
		at, err := strconv.ParseFloat(field, 64)
		if err != nil {
			return nil, err
		}
		if i > 0 && i%2 == 0 {
			gaps = append(gaps, at-previous)
		}
		previous = at
	}
	return gaps, nil
}
