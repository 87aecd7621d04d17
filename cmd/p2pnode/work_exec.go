package main

// This file holds what the work commands do differently for exec jobs.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

var execHelp = `With --program, the job is of the kind exec: workers run a program for each cell of the range, which may be any range of 64-bit
numbers. The payload is optional text, and --stop defaults to all. A worker runs only the programs in its own config.toml:

` + verbatim(config.ProgramExample) + `

The program reads {"start":"0","end":"100","payload":"..."} from standard input, and prints a line {"nonce":"7","value":...} for
each result.

With --input, the program runs once for each line of a file instead, and 'work results' prints what it wrote, in input order.
The line is in $P2PNODE_ITEM. With input = "argument" in the [[work.program]], it also replaces the argument "{}" or is the last
argument; with input = "line", it is on standard input. It never passes through a shell.

A failed run is repeated after a pause, preferably on another worker. After --attempts failed runs the cell fails; the other cells
still complete, and 'work retry' repeats the failed ones.`

// execFlags are the flags of an exec job that are no fields of its JobSpec.
type execFlags struct {
	input   string
	backoff duration
}

func addExecFlags(f *pflag.FlagSet, spec *api.JobSpec, e *execFlags) {
	f.Var((*nonEmpty)(&e.input), "input", "with --program: run it for each line of this file, or of standard input for -")
	f.IntVar(&spec.Attempts, "attempts", 0, "with --program: number of failed runs after which a cell fails, up to 100 (default 3)")
	f.Var(&e.backoff, "backoff", "with --program: pause after a cell's first failed run, which then doubles, up to 1h (default 5s)")
	f.Var((*nonEmpty)(&spec.Program), "program", "run this program from the workers' [[work.program]] for each cell")
	f.BoolVar(&spec.RepeatSlow, "repeat-slow", false,
		"with --program: let idle workers also run the last cells of a slow worker, as searches always do")
	f.IntVar(&spec.Verify, "verify", 0, "with --program: number of workers that must report the same results for a cell (default 1)")
}

// isExec reports whether the flags of work submit ask for an exec job.
func isExec(f *pflag.FlagSet, spec *api.JobSpec) bool {
	return spec.Kind == api.KindExec || slices.ContainsFunc([]string{"program", "verify", "input", "attempts", "backoff"}, f.Changed)
}

// completeExec checks the flags of an exec job, and fills in the kind, the range or the list, the stop condition and the payload.
func (a *app) completeExec(ctx context.Context, f *pflag.FlagSet, spec *api.JobSpec, e execFlags, span, payload string) (err error) {
	switch {
	case spec.Program == "":
		return usageError("--program is missing: give the name of a [[work.program]] in the workers' config.toml")
	case f.Changed("algo") && spec.Kind != api.KindExec, f.Changed("target"):
		return usageError("--program cannot be combined with --algo or --target")
	case f.Changed("verify") && (spec.Verify < 1 || spec.Verify > nonce.MaxVerify):
		return usageError("--verify %d: must be from 1 to %d", spec.Verify, nonce.MaxVerify)
	case f.Changed("attempts") && (spec.Attempts < 1 || spec.Attempts > nonce.MaxAttempts):
		return usageError("--attempts %d: must be from 1 to %d", spec.Attempts, nonce.MaxAttempts)
	case e.backoff.d > nonce.MaxBackoff:
		return usageError("--backoff %v: must be at most 1h", e.backoff.d)
	case e.input != "" && (f.Changed("range") || spec.Chunk > 1 || f.Changed("stop") && spec.Stop != "all"):
		return usageError("--input cannot be combined with --range, --chunk or --stop: the program runs once for each line")
	case e.input == "-" && (payload == "-" || payload == "@-"):
		return usageError("--input and --payload cannot both read standard input")
	case e.input == "" && !f.Changed("range"):
		return usageError("--range is missing: give the numbers for which the program runs, such as 0:1000, or a list with --input FILE")
	}
	if spec.Kind = api.KindExec; !f.Changed("stop") {
		spec.Stop = "all"
	}
	if spec.BackoffSeconds = e.backoff.d.Seconds(); e.input != "" {
		spec.Input, err = a.readList(ctx, e.input)
	} else {
		spec.Range, err = parseRange(span)
	}
	if err != nil {
		return err
	}
	text, name, err := a.payloadText(ctx, payload, nonce.MaxInput)
	switch spec.Payload = text; {
	case err != nil:
		return err
	case len(text) > nonce.MaxInput:
		return node.NewError(node.CodeBadJob, nil, fmt.Sprintf("%s is larger than %s bytes", name, group(nonce.MaxInput)), "store the data elsewhere and pass its location")
	case !utf8.ValidString(text):
		return node.NewError(node.CodeBadJob, nil, name+" is not UTF-8 text", "encode binary data, for example in base64")
	}
	return nil
}

// resultText is one result on one line.
func resultText(f api.Found) string {
	if f.Value != "" {
		return fmt.Sprintf("nonce %s  value %s", f.Nonce, plain(f.Value))
	}
	return fmt.Sprintf("nonce %s  hash %s", f.Nonce, plain(f.Hash))
}

// showExec adds the lines of an exec job to work show.
func showExec(ctx context.Context, j api.Job, who *names, line func(name, format string, args ...any)) {
	e := j.Exec
	line("program", "%s, each cell on %s", plain(e.Program), count(e.Verify, "worker"))
	if e.Disputed > 0 {
		line("disputed", "%s", disputesOf(ctx, j, who))
	}
	if e.Split {
		line("split", "%s", splitText)
	}
	line("attempts", "%d, with a backoff of %v", e.Attempts, seconds(e.BackoffSeconds))
	if e.Retries > 0 {
		line("retried", "%s", count(int(e.Retries), "time"))
	}
	if e.Failed+e.Retrying > 0 {
		line("failures", "%s given up, %s with attempts left", group(uint64(e.Failed)), group(uint64(e.Retrying)))
	}
	if e.ErrorBy != "" {
		line("error", "on %s: %s", who.of(ctx, e.ErrorBy), plain(e.Error))
	} else if e.Error != "" {
		line("error", "%s", plain(e.Error))
	}
	for _, text := range stderrLines(e.Stderr) {
		line("stderr", "%s", text)
	}
}

const splitText = "groups of workers confirmed their own results and contradicted each other, so the results are a mixture"

// disputesOf describes the cells for which workers have reported different results.
func disputesOf(ctx context.Context, j api.Job, who *names) string {
	text := "workers reported different results for " + count(j.Exec.Disputed, cellUnitOf(j))
	if len(j.Exec.Outvoted) > 0 {
		text += "; outvoted: " + firstWorkers(ctx, j.Exec.Outvoted, who)
	}
	return text
}

func (a *app) warnOfDisputes(ctx context.Context, j api.Job, who *names) {
	if j.Exec != nil && j.Exec.Disputed > 0 {
		a.warn(disputesOf(ctx, j, who), "check that all workers have the same version of the program, and that it is deterministic")
	}
}

func cellUnitOf(j api.Job) string {
	if hasList(j) {
		return "item"
	}
	return "cell"
}

// leftOf counts the cells or items that a failed or cancelled job has not completed.
func leftOf(j api.Job) string {
	left := uint64(j.LeftCells)
	if hasList(j) {
		left = uint64(j.Total - j.Done)
	}
	return group(left) + " of " + count(int(j.Cells), cellUnitOf(j))
}

// stderrLines returns the lines of a program's standard error, safe for a terminal.
func stderrLines(stderr string) (lines []string) {
	for line := range strings.Lines(stderr) {
		lines = append(lines, display.PlainLines(strings.TrimRight(line, "\r\n")))
	}
	return lines
}

// runError returns the error of a job with the last line of its standard error, unless that is the stack of a panic.
func runError(e *api.JobExec) string {
	if strings.HasPrefix(e.Error, "the function panicked") {
		return plain(e.Error)
	}
	if lines := stderrLines(e.Stderr); len(lines) > 0 {
		return plain(e.Error) + ": " + lines[len(lines)-1]
	}
	return plain(e.Error)
}

// failureOf explains why a job has failed.
func failureOf(j api.Job) string {
	if j.Exec == nil {
		return leftOf(j) + " could not be completed: several workers died while searching the same part of its range"
	}
	if j.Exec.Split {
		return splitText
	}
	cause := firstOf(runError(j.Exec), "workers died while the program was running")
	if j.Exec.Error == "" && j.Exec.Disputed > 0 {
		cause = "workers reported different results, and no other worker can decide between them"
	}
	return leftOf(j) + " could not be completed: " + cause
}
