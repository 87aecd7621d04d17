package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// Output formats of the health command.
const (
	formatText   = "text"
	formatNagios = "nagios"
)

func (a *app) healthCommand() *cobra.Command {
	var format string
	var all bool
	c := &cobra.Command{
		Use:   "health",
		Short: "Run the node's health checks",
		Long: `Run the node's health checks. The exit code is 0 if no check fails (warnings are allowed), 5 if a check fails, and 3 if the
node cannot be reached.

With --all, also show each other member that has failing checks or is not alive, and exit with 5 if one fails, is dead or is absent.
Members publish the codes of their failing checks by themselves, so this asks none of them.

With --format nagios, print one line and exit with 0 (OK), 1 (WARNING) or 2 (CRITICAL).

The command can serve as the health check of a container image that has no curl:

  HEALTHCHECK CMD ["p2pnode", "health"]`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			switch format {
			case formatText:
				return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
					h, err := checkup(ctx, node, all)
					if err != nil {
						return err
					}
					return a.showHealth(h)
				})
			case formatNagios:
				if a.json {
					return usageError("--json and --format nagios are mutually exclusive")
				}
				return a.nagios(c.Context(), all)
			default:
				return usageError("--format %q: must be text or nagios", format)
			}
		},
	}
	c.Flags().StringVar(&format, "format", formatText, "output format: text or nagios")
	c.Flags().BoolVar(&all, "all", false, "also check the other members")
	return c
}

// checkup returns the node's health checks, preceded by a check that its API responds. all adds those of the other members.
func checkup(ctx context.Context, c *api.Client, all bool) (api.Health, error) {
	began := time.Now()
	switch live, err := c.Livez(ctx); {
	case live.Status == node.CheckFail: // the other checks would only time out
		return live, nil
	case err != nil:
		return api.Health{}, err
	}
	kind := "TCP port"
	if strings.HasPrefix(c.Addr(), "unix:") {
		kind = "unix socket"
	}
	answers := api.Check{Name: "api", Status: node.CheckOK, Detail: fmt.Sprintf("%s answers in %s", kind, milliseconds(time.Since(began)))}
	health := c.Health
	if all {
		health = c.HealthOfAll
	}
	h, err := health(ctx)
	if e, ok := errors.AsType[*api.Error](err); ok && all && e.Code == node.CodeValidation { // it does not know the parameter
		return h, node.NewError(node.CodeBadUsage, nil, "the node runs release 0.9, which knows only its own health",
			"restart it with this release, or ask another member")
	}
	h.Checks = append([]api.Check{answers}, h.Checks...)
	return h, err
}

func milliseconds(d time.Duration) string {
	return fmt.Sprintf("%d ms", max(1, d.Round(time.Millisecond).Milliseconds()))
}

// healthLine is the --json form of a Health.
type healthLine struct {
	Schema string `json:"schema"` // p2pnode.health/v1
	api.Health
}

func (a *app) showHealth(h api.Health) error {
	if a.json {
		if err := a.writeJSON(healthLine{"p2pnode.health/v1", h}); err != nil {
			return err
		}
	} else {
		a.showChecks(h.Checks)
	}
	if h.Status == node.CheckFail {
		return saidError{node.ExitCheck}
	}
	return nil
}

// showChecks prints one line per check, and writes hints for those that are not ok to stderr. With --quiet it prints
// only failed checks.
func (a *app) showChecks(checks []api.Check) {
	for _, c := range checks {
		if a.quiet && c.Status != node.CheckFail {
			continue
		}
		word := c.Status
		if c.Status == node.CheckFail {
			word = "FAIL"
		}
		a.printf("%s%s  %-11s  %s\n", a.status(word), strings.Repeat(" ", max(0, 4-len(word))), plain(c.Name), plain(c.Detail))
		for _, line := range c.Lines {
			a.printf("%19s%s\n", "", plain(line))
		}
	}
	hinted := map[string]bool{} // many members may fail for one reason
	for _, c := range checks {
		if hint := c.Name + ": " + c.Hint; c.Status != node.CheckOK && c.Hint != "" && !hinted[hint] {
			hinted[hint] = true
			a.note("p2pnode: hint: %s: %s", plain(c.Name), a.forSameNode(plain(c.Hint)))
		}
	}
}

// Exit codes of Nagios plugins.
const (
	nagiosOK       = 0
	nagiosWarning  = 1
	nagiosCritical = 2
)

// nagios queries the node and reports the result as a Nagios plugin, even if no node responds.
func (a *app) nagios(ctx context.Context, all bool) error {
	var h api.Health
	err := a.ask(ctx, func(ctx context.Context, node *api.Client) (err error) {
		h, err = checkup(ctx, node, all)
		return err
	})
	if err != nil && ctx.Err() != nil {
		return err // interrupted by a signal
	}
	if err != nil {
		var usage *node.Error
		if errors.As(err, &usage) && usage.Exit == node.ExitUsage {
			return err
		}
		h = api.Health{Status: node.CheckFail, Checks: []api.Check{{Name: "api", Status: node.CheckFail, Detail: explain(err, a).Detail}}}
	}
	line, code := nagiosLine(h)
	a.printf("%s\n", line)
	if code != nagiosOK {
		return saidError{code}
	}
	return nil
}

// nagiosLine formats h as one line: the status, the checks that are not ok and, after a "|", the performance data as
// NAME=VALUE;WARN:;CRIT:. The colons mark the thresholds as lower bounds.
func nagiosLine(h api.Health) (line string, code int) {
	word, code := "OK", nagiosOK
	switch h.Status {
	case node.CheckWarn:
		word, code = "WARNING", nagiosWarning
	case node.CheckFail:
		word, code = "CRITICAL", nagiosCritical
	}
	var why, measures []string
	for _, status := range []string{node.CheckFail, node.CheckWarn} { // failures before warnings
		for _, c := range h.Checks {
			if c.Status == status {
				why = append(why, c.Name+": "+c.Detail)
			}
		}
	}
	for _, c := range h.Checks {
		if m := c.Measure; m != nil {
			measures = append(measures, fmt.Sprintf("%s=%d;%d:;%d:", m.Name, m.Value, m.Warn, m.Fail))
		}
	}
	if len(why) == 0 {
		why = []string{count(len(h.Checks), "check") + " ok"}
	}
	line = word + " " + strings.ReplaceAll(plain(strings.Join(why, "; ")), "|", "/")
	if len(measures) > 0 {
		line += " | " + plain(strings.Join(measures, " "))
	}
	return line, code
}
