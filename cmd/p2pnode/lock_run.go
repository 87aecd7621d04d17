package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
	"github.com/p2pnode/p2pnode/node/program"
)

// deadlineCheck is how often lock run compares the lease's deadline with the clock and passes it to the guard.
const deadlineCheck = 50 * time.Millisecond

func (a *app) lockRunCommand() *cobra.Command {
	var (
		value               string
		ttl, grace, oncePer duration
		limit               int
		try                 bool
	)
	c := &cobra.Command{
		Use:   "run NAME -- COMMAND [ARG...]",
		Short: "Wait for a lock, and run a command while holding it",
		Long: `Wait until this node holds the lock NAME, run COMMAND, and release the lock when it exits. Waiters get the lock in order, and keep
waiting through a change of leader. --timeout limits only the wait. With --limit N, up to N commands hold the lock at a time.

--once-per is for a job that cron starts on several nodes. The command is skipped if a run with this flag has begun within that time,
whether or not it succeeded. The exit code is then 0, or 8 with --try.

The command gets P2PNODE_LOCK_NAME and the fencing token P2PNODE_LOCK_TOKEN in its environment. It runs in a process group of its
own, so it cannot read from a terminal. Signals are passed on, and the lock is held until the command exits. A second SIGINT or
SIGTERM leaves it only --grace. Processes that it leaves behind get SIGTERM, and SIGKILL after --grace, before the release.
Only a daemon in a session of its own stays, and only if the command exits by itself.

If the lock is broken or cannot be renewed for 0.7 of its TTL, the command and its descendants get SIGTERM. At 0.9 they get
SIGKILL, even if this process has been paused or killed. The exit code is then 8, as it is if --try finds the lock held.
Otherwise it is that of the command.

With --json, a line for each wait and for the grant or the skip is written to standard error.`,
		Example: `  p2pnode lock run backup -- ./backup.sh
  p2pnode lock run scheduler --value 10.0.0.5:8080 -- ./scheduler
  p2pnode lock run nightly --once-per 12h -- make report
  p2pnode lock run restart --limit 2 -- systemctl restart app`,
		Args: func(c *cobra.Command, args []string) error {
			dash := c.ArgsLenAtDash()
			if dash < 0 || dash == len(args) {
				return usageError("missing COMMAND: write it after --")
			}
			return exactArgs("NAME")(c, args[:dash])
		},
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 1 {
				return usageError("--limit is %d, but must be at least 1", limit)
			}
			o := consensus.CampaignOptions{Value: []byte(value), TTL: ttl.d, Try: try, Limit: limit, OncePer: oncePer.d}
			return a.runLocked(c.Context(), args[0], o, cmp.Or(grace.d, program.StopGrace), args[1:])
		},
	}
	f := c.Flags()
	f.StringVar(&value, "value", "", "text of up to 128 bytes that 'p2pnode leader NAME' shows, such as an address")
	f.Var(&ttl, "ttl", "how long the lock outlives a holder that has crashed: 2s to 60s (default: ten election timeouts)")
	f.Var(&grace, "grace", "time between SIGTERM and SIGKILL for processes that the command leaves behind (default 3s)")
	f.Var(&oncePer, "once-per", "skip the command if any node has started it within this time: 1s to 366d")
	f.IntVar(&limit, "limit", 1, "how many commands may hold the lock at a time: 1 to 128")
	f.BoolVar(&try, "try", false, "exit with code 8 instead of waiting if the lock is held")
	return c
}

func (a *app) runLocked(ctx context.Context, name string, o consensus.CampaignOptions, grace time.Duration, argv []string) error {
	if _, err := exec.LookPath(argv[0]); err != nil {
		return usageError("%v", err)
	}
	client, err := a.client()
	if err != nil {
		return err
	}
	defer client.Close()
	guard, err := a.startGuard(grace) // before the wait, so that it does not delay a handover
	if err != nil {
		return err
	}
	defer guard.kill()
	lease, err := a.awaitLock(ctx, client, name, o)
	if errors.Is(err, consensus.ErrTooSoon) && !o.Try {
		if a.note("skipped %s: %s", name, plain(err.Error())); a.json {
			return (&app{out: a.err, command: a.command}).writeJSON(lockEvent{Type: "skipped", Name: name, Error: err.Error()})
		}
		return nil
	}
	if err != nil {
		return err
	}
	first := guardOrder{Env: lockEnv(name, lease), Grace: grace}
	for _, arg := range argv {
		first.Command = append(first.Command, []byte(arg))
	}
	err = supervise(ctx, guard, first, lease, a.takeSignals())

	patience := consensusTimeout
	if lease.Err() != nil {
		patience = time.Second // the voters are probably unreachable, and the lock is about to expire
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	if failure := lease.Release(ctx); failure != nil && errors.Is(lease.Err(), consensus.ErrReleased) {
		a.warn("the lock was not released, and is freed when its TTL ends: "+plain(failure.Error()), "")
	}
	return err
}

// lockEvent is a line of lock run --json.
type lockEvent struct {
	Type   string     `json:"type"` // waiting, granted or skipped
	Name   string     `json:"name"`
	Holder string     `json:"holder,omitempty"`
	Token  api.Uint64 `json:"token,omitempty"`
	Error  string     `json:"error,omitempty"`
}

// awaitLock campaigns, and reports each change of what it is waiting for.
func (a *app) awaitLock(ctx context.Context, client *api.Client, name string, o consensus.CampaignOptions) (*consensus.Lease, error) {
	ctx, cancel := a.deadline(ctx, 0)
	defer cancel()
	stderr, who := &app{out: a.err, command: a.command}, &names{node: client}
	var last lockEvent
	var reason string
	o.Waiting = func(h consensus.Holder, err error) {
		e := lockEvent{Type: "waiting", Name: name, Holder: h.Peer.String(), Token: api.Uint64(h.Token)}
		switch {
		case err != nil:
			e.Error, reason = err.Error(), plain(err.Error())
		case h.Token == 0:
			reason = "no lock is granted for 60 s after a recovery"
		case e != last:
			reason = who.of(ctx, e.Holder) + " holds it"
		}
		if e != last {
			if a.note("waiting for %s: %s", name, reason); a.json {
				_ = stderr.writeJSON(e)
			}
		}
		last = e
	}
	lease, err := client.Campaign(ctx, name, o)
	switch {
	case errors.Is(err, context.DeadlineExceeded) && reason != "":
		return nil, node.NewError(node.CodeTimeout, err, fmt.Sprintf("timed out waiting for %s: %s", name, reason), "raise the limit with --timeout")
	case err != nil:
		return nil, err
	case a.json:
		_ = stderr.writeJSON(lockEvent{Type: "granted", Name: name, Token: api.Uint64(lease.Token())})
	}
	a.note("holding %s with token %d", name, lease.Token())
	return lease, nil
}

// lockEnv returns the variables that describe a lease. Within a handler or a watch, those of the outer event stay.
func lockEnv(name string, lease *consensus.Lease) []string {
	token := strconv.FormatUint(lease.Token(), 10)
	env := []string{config.EnvLockName + "=" + name, config.EnvLockToken + "=" + token}
	if outer := os.Getenv("P2PNODE_EVENT"); outer == "" || outer == "lock" {
		env = append(env, program.EventEnv("lock", name, token, "")...)
	}
	return env
}

// checkLease returns an error if the lease has been lost.
func checkLease(lease *consensus.Lease) error {
	if lease.Err() == nil && time.Now().Before(lease.Deadline()) {
		return nil
	}
	cause := cmp.Or(lease.Err(), consensus.ErrLeaseLost) // if this process was paused, the lease may not have noticed yet
	return node.NewError(node.CodeLeaseLost, cause, "the command was stopped because "+plain(cause.Error()), "")
}

// supervise has the guard run the command of the first order until it exits or the lease ends.
func supervise(ctx context.Context, g *guard, first guardOrder, lease *consensus.Lease, signals <-chan os.Signal) error {
	if err := cmp.Or(ctx.Err(), checkLease(lease)); err != nil { // writing the last message may have blocked
		return err
	}
	first.Deadline = lease.Deadline()
	g.send(first)
	ticker := time.NewTicker(deadlineCheck)
	defer ticker.Stop()
	var stops int
	var graceOver <-chan time.Time
	for sent, ending, interrupted := first.Deadline, lease.Done(), ctx.Done(); ; {
		var o guardOrder
		select {
		case <-ticker.C:
		case <-ending:
			ending, o.Signal = nil, syscall.SIGTERM
		case <-interrupted: // by a signal just before takeSignals
			interrupted, o.Signal = nil, syscall.SIGTERM
		case sig := <-signals:
			if o.Signal = sig.(syscall.Signal); sig == syscall.SIGINT || sig == syscall.SIGTERM {
				if stops++; stops == 2 {
					graceOver = time.After(first.Grace)
				}
			}
		case <-graceOver:
			g.kill()
		case <-g.exited:
			return cmp.Or(checkLease(lease), g.result)
		}
		if o.Deadline = lease.Deadline(); !time.Now().Before(o.Deadline) {
			g.kill()
		} else if o.Signal != 0 || o.Deadline.Sub(sent).Abs() > deadlineCheck {
			sent = o.Deadline
			g.send(o)
		}
	}
}
