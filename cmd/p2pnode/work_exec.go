package main

// This file holds what the work commands do differently for exec jobs.

import (
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/nonce"
)

// programExample is shown in the help and in a fresh config.toml.
const programExample = `[[work.program]]
name = "render"                     # what jobs call it
command = ["python3", "render.py"]  # runs in the data directory, once for each cell
timeout = "10m"                     # for one run`

const execHelp = `With --program, the job is of the kind exec: workers run a program for each cell of the range, which may be any range of 64-bit
numbers. The payload is optional text, and --stop defaults to all. A worker runs only the programs in its own config.toml:

` + programExample + `

The program reads {"start":"0","end":"100","payload":"..."} from standard input, and prints a line {"nonce":"7","value":...} for
each result. A cell fails after three failed runs; the other cells still complete.`

func addExecFlags(f *pflag.FlagSet, spec *api.JobSpec) {
	f.Var((*nonEmpty)(&spec.Program), "program", "run this program from the workers' [[work.program]] for each cell")
	f.IntVar(&spec.Verify, "verify", 0, "with --program: number of workers that must report the same results for a cell (default 1)")
}

// isExec reports whether the flags of work submit ask for an exec job.
func isExec(f *pflag.FlagSet, spec *api.JobSpec) bool {
	return spec.Kind == api.KindExec || f.Changed("program") || f.Changed("verify")
}

// completeExec checks the flags of an exec job, and fills in the kind, the range, the stop condition and the payload.
func (a *app) completeExec(ctx context.Context, f *pflag.FlagSet, spec *api.JobSpec, span, payload string) (err error) {
	switch {
	case spec.Program == "":
		return usageError("--program is missing: --verify and the kind exec need the name of a [[work.program]] in the workers' config.toml")
	case f.Changed("algo") && spec.Kind != api.KindExec, f.Changed("target"):
		return usageError("--program cannot be combined with --algo or --target")
	case f.Changed("verify") && (spec.Verify < 1 || spec.Verify > nonce.MaxVerify):
		return usageError("--verify %d: must be from 1 to %d", spec.Verify, nonce.MaxVerify)
	case !f.Changed("range"):
		return usageError("--range is missing: give the numbers for which the program runs, such as 0:1000")
	}
	if spec.Kind = api.KindExec; !f.Changed("stop") {
		spec.Stop = "all"
	}
	if spec.Range, err = parseRange(span); err != nil {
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
func showExec(ctx context.Context, e *api.JobExec, who *names, line func(name, format string, args ...any)) {
	line("program", "%s, each cell on %s", plain(e.Program), count(e.Verify, "worker"))
	if e.Disputed > 0 {
		line("disputed", "workers reported different results for %s", count(e.Disputed, "cell"))
	}
	if e.Error != "" {
		line("error", "on %s: %s", who.of(ctx, e.ErrorBy), plain(e.Error))
	}
}

// failureOf explains why a job has failed.
func failureOf(j api.Job) string {
	if j.Exec == nil {
		return "several workers died while searching the same part of its range"
	}
	cause := firstOf(plain(j.Exec.Error), "workers died while the program was running")
	if j.Exec.Error == "" && j.Exec.Disputed > 0 {
		cause = "workers reported different results, and no other worker can decide between them"
	}
	return fmt.Sprintf("%d of %s cells could not be completed: %s", len(j.Failed), group(uint64(j.Cells)), cause)
}
