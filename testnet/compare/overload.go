package main

import (
	"context"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

const (
	spinnersPerCore = 2
	spinnerNice     = -20 // one such thread has the scheduler weight of 87 ordinary ones
)

// overloadMeasure starves all nodes of CPU for a while. It counts which nodes are declared dead by which, and checks
// whether the nodes return to idle afterwards.
func overloadMeasure(o options) measure {
	return measure{name: "overload", nodes: 128, needs: needsMeter,
		what: fmt.Sprintf("%d busy loops a core at nice %d for %v, then twice as long without them, of which the second half is \"after\"; "+
			"deaths are counted by observer and node, all are healthy", spinnersPerCore, spinnerNice, o.overload),
		run: overload}
}

func overload(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
	if err := pause(ctx, s.recovery); err != nil {
		return nil, err
	}
	from := time.Now()
	if err := spin(ctx, spinnersPerCore*runtime.NumCPU(), s.overload); err != nil {
		return nil, err
	}
	if err := pause(ctx, s.overload); err != nil {
		return nil, err
	}
	after := time.Now()
	used, err := cl.costs(ctx, s.overload)
	if err != nil {
		return nil, err
	}
	missing := 0
	for _, m := range cl.members {
		n, err := m.alive(ctx)
		if err != nil {
			return nil, err
		}
		missing += len(cl.members) - n
	}
	dead := judge(cl.log.since(from, event.Dead), nil)
	return []figure{
		{name: "healthy nodes declared dead", value: float64(dead.healthyNodes)},
		{name: "deaths", value: float64(dead.healthyPairs)},
		{name: "not alive in the end", value: float64(missing)},
		{name: "suspicions", value: float64(judge(cl.log.since(from, event.Suspect), nil).healthyPairs)},
		{name: "suspicions after", value: float64(judge(cl.log.since(after, event.Suspect), nil).healthyPairs)},
		{name: "sent after", value: mean(used.bytes), unit: "B/s"},
	}, cl.anyEnded()
}

// spin runs n busy loops for d. They also exit if this program does.
func spin(ctx context.Context, n int, d time.Duration) error {
	for range n {
		loop := exec.Command("sh", "-c", `while kill -0 "$PPID"; do :; done`)
		if err := loop.Start(); err != nil {
			return fmt.Errorf("starting a busy loop: %w", err)
		}
		defer func() {
			_ = loop.Process.Kill() // fails only if it has already exited
			_ = loop.Wait()
		}()
		if err := syscall.Setpriority(syscall.PRIO_PROCESS, loop.Process.Pid, spinnerNice); err != nil {
			return fmt.Errorf("giving a busy loop nice %d, which takes root: %w", spinnerNice, err)
		}
	}
	return pause(ctx, d)
}
