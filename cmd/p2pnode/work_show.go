package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) workShowCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "show JOB",
		Short: "Show the details of a job",
		Long:  "Show the details of a job. JOB is a job ID, a job name, or a unique prefix of the ID with at least 4 digits.",
		Args:  exactArgs("JOB"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.ask(c.Context(), func(ctx context.Context, node *api.Client) error {
				j, err := node.Job(ctx, args[0])
				switch {
				case err != nil:
					return err
				case a.json:
					return a.writeJSON(j)
				case a.quiet:
					a.printf("%s\n", j.ID)
					return nil
				}
				return a.showJob(ctx, j, &names{node: node})
			})
		},
	}
}

func (a *app) showJob(ctx context.Context, j api.Job, who *names) error {
	line := func(name, format string, args ...any) { a.printf("%-9s  %s\n", name, fmt.Sprintf(format, args...)) }
	line("job", "%s", j.ID)
	line("name", "%s", cell(j.Name, 64))
	line("state", "%s", a.status(j.State))
	if w := j.Waiting; w != nil {
		line("waiting", "%s", waitingDetail(ctx, w, who))
		line("fix", "%s", plain(w.Hint))
	}
	if len(j.WaitsFor) > 0 {
		line("waits for", "the last cells, on %s", firstWorkers(ctx, j.WaitsFor, who))
	}
	line("by", "%s", who.of(ctx, j.Submitter))
	if j.Keeper != "" {
		line("keeper", "%s", who.of(ctx, j.Keeper))
	}
	line("kind", "%s, stop %s", plain(j.Kind), plain(j.Stop))
	if j.State == api.JobUnknown {
		line("note", "%s", lacksKind(j))
		return nil
	}
	if j.Exec != nil {
		showExec(ctx, j, who, line)
	} else {
		line("target", "%s", plain(j.Target))
	}
	line("priority", "%d", j.Priority)
	if j.Proof != "" && j.Exec == nil {
		line("proof", "%s", proofText(j.Proof))
	}
	if hasList(j) {
		line("input", "%s; see %s", count(j.Exec.Items, "item"), a.next("work", "results", j.ID))
	} else {
		line("range", "%s : %s, in cells of %s", group(uint64(j.Range.Start)), group(uint64(j.Range.End)), group(uint64(j.Chunk)))
	}
	line("done", "%s of %s, %s", group(uint64(j.Done)), group(uint64(j.Total)), share(uint64(j.Done), uint64(j.Total)))
	if j.Unconfirmed > 0 {
		line("reissued", "%s reported without proof; see %s", group(uint64(j.Unconfirmed)), a.next("work", "workers", j.ID))
	}
	if !j.Ended() {
		left := ""
		if j.ETASeconds != nil {
			left = ", ETA " + span(seconds(*j.ETASeconds))
		}
		line("running", "%s leased by %s, %s%s", group(uint64(j.Leased)), count(j.Workers, "worker"), rate(networkRate(j.JobSummary)), left)
		width, _ := terminalSize(a.out)
		line("map", "[%s]", rangeMap(j, width-len("map        [] ")))
		line("", "%s", mapLegend)
	}
	if j.Exec != nil {
		for _, r := range j.Exec.Running {
			line("runs", "%s on %s", partText(r.Range, r.Line, r.Item), who.of(ctx, r.Worker))
		}
	}
	a.showUnfinished(j, line)
	for _, f := range j.Found {
		line("found", "%s  by %s", resultText(f), who.of(ctx, f.Worker))
	}
	return nil
}

// showUnfinished adds the cells that a job has given up, and all that an ended one has left.
func (a *app) showUnfinished(j api.Job, line func(name, format string, args ...any)) {
	if hasList(j) {
		for _, r := range j.Failed {
			line("given up", "line %s", r.End)
		}
	} else {
		for _, r := range merged(j.Failed) {
			line("given up", "%s : %s", group(uint64(r.Start)), group(uint64(r.End)))
		}
	}
	if j.LeftCells > 0 {
		line("left", "%s; see %s", leftOf(j), a.next("work", "results", j.ID, "--failed"))
	}
	for _, r := range j.Left {
		line("left", "%s : %s", group(uint64(r.Start)), group(uint64(r.End)))
	}
}
