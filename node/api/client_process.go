package api

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
)

// Reload makes the node read its configuration again. If that is invalid, nothing changes and the error is an *Error with the code
// validation.
func (c *Client) Reload(ctx context.Context) (Reloaded, error) {
	return call[Reloaded](ctx, c, http.MethodPost, reloadPath, nil)
}

// Settings returns the settings with which the node runs.
func (c *Client) Settings(ctx context.Context) (Settings, error) {
	return get[Settings](ctx, c, settingsPath, nil)
}

// LogLevels returns the node's log levels.
func (c *Client) LogLevels(ctx context.Context) (LogLevels, error) {
	return get[LogLevels](ctx, c, logLevelsPath, nil)
}

// SetLogLevels changes the node's log levels and returns the result. An invalid change has no effect and returns an *Error with
// the code validation.
func (c *Client) SetLogLevels(ctx context.Context, change LogLevelChange) (LogLevels, error) {
	return callJSON[LogLevels](ctx, c, http.MethodPatch, logLevelsPath, nil, change)
}

// Diagnostics returns the settings, the recent log and profiles of the node's process.
func (c *Client) Diagnostics(ctx context.Context) (Diagnostics, error) {
	return get[Diagnostics](ctx, c, debugPath, nil)
}

// Handlers returns the node's handlers, in the order of its configuration.
func (c *Client) Handlers(ctx context.Context) ([]HandlerStatus, error) {
	page, err := get[Page[HandlerStatus]](ctx, c, "/v1/handlers", nil)
	return page.Items, err
}

// Simulate runs an experiment on the node. The node refuses large ones with the code validation; experiment.Run has higher limits.
func (c *Client) Simulate(ctx context.Context, cfg experiment.Config) (SimResult, error) {
	return get[SimResult](ctx, c, "/v1/sim", params(
		"model", string(cfg.Model), "nodes", strconv.Itoa(cfg.Nodes), "fanout", strconv.Itoa(cfg.Fanout),
		"interval", cfg.Interval.String(), "latency", cfg.Latency.String(), "loss", fmt.Sprint(cfg.Loss), "failed", fmt.Sprint(cfg.Failed),
		"seeds", strconv.Itoa(cfg.Seeds), "seed", fmt.Sprint(cfg.Seed),
	))
}
