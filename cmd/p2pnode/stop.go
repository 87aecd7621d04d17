package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) stopCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "stop",
		Short: "Stop a running node",
		Long: `Ask the node to leave its network and exit, as SIGTERM does. The command returns once the node has released its ports and its data
directory, so it can be started again at once. For a node on another machine, it returns once the API has closed.

The exit code is 3 if no node is running. The default --timeout is 30s.`,
		Example: `  p2pnode stop
  p2pnode stop --home b`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error { return a.talk(c.Context(), waitTimeout, a.stop) },
	}
}

func (a *app) stop(ctx context.Context, c *api.Client) error {
	self, err := c.Node(ctx)
	if err != nil {
		return err
	}
	if err := c.Stop(ctx); err != nil {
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
