package worker

// This file holds the settings that can change while a pool runs.

import (
	"context"
	"runtime"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
)

// Reconfigure applies Enabled, Threads, Trusted and Programs of cfg, and ignores its other fields. The pool releases the cells that
// it may no longer work on. Programs that are running for other cells finish first.
func (p *Pool) Reconfigure(ctx context.Context, cfg Config) error {
	cfg.Self = p.cfg.Self
	if err := cfg.Validate(); err != nil {
		return err
	}
	cfg.completeSettings()
	return p.do(ctx, true, func(l *loop) {
		l.cfg.Enabled, l.cfg.Threads, l.cfg.Trusted, l.cfg.Programs = cfg.Enabled, cfg.Threads, cfg.Trusted, cfg.Programs
		l.threads.Store(int64(cfg.Threads))
		if !cfg.Enabled && l.synced {
			for _, id := range l.jobsTouched() {
				l.leave(id, time.Now())
			}
		}
		l.assignAt, l.stale = time.Time{}, true
	})
}

// completeSettings fills in the defaults of the fields that Reconfigure applies.
func (c *Config) completeSettings() {
	if c.Threads == 0 {
		c.Threads = max(1, runtime.GOMAXPROCS(0)-1)
	}
	if c.Trusted == nil {
		c.Trusted = func(nonce.ID) bool { return false }
	}
}

// staff counts the goroutines that work for a loop.
type staff struct {
	running   sync.WaitGroup
	scanners  int
	executors int // never lowered: the loop limits the runs, and an idle executor costs nothing
}

// adjustStaff starts and ends goroutines to match the settings.
func (l *loop) adjustStaff(ctx context.Context) {
	wanted := 0
	if l.cfg.Enabled {
		wanted = l.cfg.Threads
	}
	for ; l.staff.scanners < wanted; l.staff.scanners++ {
		l.staff.running.Go(func() { l.scanner.work(ctx) })
	}
	for ; l.staff.scanners > wanted; l.staff.scanners-- {
		l.scanner.retire()
	}
	for ; l.staff.executors < wanted && len(l.cfg.Programs) > 0; l.staff.executors++ {
		l.staff.running.Go(func() { l.execute(ctx) })
	}
}

// retire ends one call of work, once it has finished its slice.
func (s *scanner) retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surplus++
	s.more.Broadcast()
}
