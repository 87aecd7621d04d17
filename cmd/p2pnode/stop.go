package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stopCommand() *cobra.Command {
	var restarting bool
	c := &cobra.Command{
		Use:   "stop",
		Short: "Stop a running node",
		Long: `Ask the node to leave its network and exit, as SIGTERM does. The command returns once the node has released its ports and its data
directory, so it can be started again at once. For a node on another machine, it returns once the API has closed.

A plain stop unlists the node's service instances at once. With --restarting they keep their status for up to a minute,
so that a restart drops no traffic. The command does not start the node again.

The exit code is 3 if no node is running. The default --timeout is 30s.`,
		Example: `  p2pnode stop
  p2pnode stop --home b
  p2pnode stop --restarting && p2pnode run`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.talk(c.Context(), waitTimeout, func(ctx context.Context, node *api.Client) error {
				return a.stop(ctx, node, restarting)
			})
		},
	}
	c.Flags().BoolVar(&restarting, "restarting", false, "announce that the node will be back within a minute")
	return c
}

// requestStop falls back to a plain stop for a node that does not know of restarts, so that an upgrade can continue.
func (a *app) requestStop(ctx context.Context, c *api.Client, restarting bool) error {
	if restarting {
		err := c.StopRestarting(ctx)
		if e, refused := errors.AsType[*api.Error](err); !refused || e.Code != node.CodeValidation {
			return err
		}
		a.warn("the node runs a release before 0.4, which cannot announce a restart",
			"its service instances are unlisted until it is back")
	}
	return c.Stop(ctx)
}

// announcingRestart returns a context that ends after ctx. If SIGHUP has ended ctx, n first announces a restart, unless
// the process has a terminal, which sends that signal when it closes. Service managers use SIGHUP for restarts because
// it also stops earlier releases gracefully.
func announcingRestart(ctx context.Context, n *node.Node) (context.Context, context.CancelFunc) {
	if terminal, err := os.Open("/dev/tty"); err == nil {
		terminal.Close()
		return context.WithCancel(ctx)
	}
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		if e, signalled := errors.AsType[*signalError](context.Cause(ctx)); signalled && e.signal == syscall.SIGHUP {
			n.AnnounceRestart(later)
		}
		cancel(context.Cause(ctx))
	})
	return later, func() { cancel(nil) }
}

func (a *app) stop(ctx context.Context, c *api.Client, restarting bool) error {
	self, err := c.Node(ctx)
	if err != nil {
		return err
	}
	if err := a.requestStop(ctx, c, restarting); err != nil {
		return err
	}
	for holdsLock(self) || stillAnswers(ctx, c, self) {
		if pause(ctx, waitPause) {
			continue
		}
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return node.NewError(node.CodeTimeout, ctx.Err(), fmt.Sprintf("%s (pid %d) was asked to stop, but is still running", plain(self.Name), self.PID),
				"see the node's log, or raise the limit with --timeout")
		}
		return ctx.Err()
	}
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string `json:"schema"`
			ID     string `json:"id"`
			Name   string `json:"name"`
			PID    int    `json:"pid"`
		}{"p2pnode.stopped/v1", self.ID, self.Name, self.PID})
	case !a.quiet:
		a.printf("%s stopped (pid %d)\n", plain(self.Name), self.PID)
	}
	return nil
}

// holdsLock reports whether the process self runs on this machine and still holds its data directory.
func holdsLock(self api.NodeInfo) bool {
	lock, err := node.ReadLock(self.Home)
	return err == nil && lock.PID == self.PID && lock.Started.Truncate(time.Millisecond).Equal(self.Started.Time)
}

// stillAnswers reports whether the process self may still serve its API. A supervisor may already have started its successor.
func stillAnswers(ctx context.Context, c *api.Client, self api.NodeInfo) bool {
	now, err := c.Node(ctx)
	return ctx.Err() != nil || err == nil && now.Started.Equal(self.Started.Time)
}
