package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workWorkersCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "workers [JOB]",
		Short: "List the workers with their rates and cells",
		Long: `List the workers with their rates and cells, in one job or summed over all jobs.

Accepted cells count as searched. Unconfirmed cells lack shares and wait for a second worker. Rejected cells were reissued
because the worker reported too few shares. A failing worker has stepped back, because its runs of a program keep failing.
Workers delete their records of a job a minute or more after it has ended.`,
		Example: `  p2pnode work workers
  p2pnode work workers genesis --json`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exactArgs("JOB")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				workers, err := node.Workers(ctx, firstOf(args...))
				if err != nil {
					return err
				}
				return a.showWorkers(ctx, workers, &names{node: node})
			})
		},
	}
}

func (a *app) showWorkers(ctx context.Context, workers []api.JobWorker, who *names) error {
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema  string          `json:"schema"`
			Workers []api.JobWorker `json:"workers"`
		}{"p2pnode.workers/v1", orEmpty(workers)})
	case a.quiet:
		for _, w := range workers {
			a.printf("%s\n", w.ID)
		}
		return nil
	case len(workers) == 0:
		a.note("no workers: a node works on jobs if work.enabled is set")
		return nil
	}
	columns := []string{"WORKER", "STATE", "RATE", "ACCEPTED", "UNCONFIRMED", "REJECTED", "SHARES"}
	if slices.ContainsFunc(workers, func(w api.JobWorker) bool { return w.Failed > 0 }) {
		columns = append(columns, "FAILED")
	}
	t := a.table(columns...)
	for _, w := range workers {
		row := []any{who.of(ctx, w.ID), cell(w.State, 32), rate(w.Rate), w.Accepted, w.Unconfirmed, w.Rejected, w.Shares, w.Failed}
		t.row(row[:len(columns)]...)
	}
	return t.write()
}
