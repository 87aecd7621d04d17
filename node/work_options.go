// This file holds the kinds of jobs and the functions that an embedding program adds to a node.

package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/worker"
)

// WorkOptions adds Go code to the work that a node can do on all its topics. Reload does not change it.
type WorkOptions struct {
	// Funcs are run for exec jobs, like the programs of Config.Work and under names of the same syntax. Only workers
	// need them.
	Funcs map[string]WorkFunc
	// Kinds are further kinds of searches. A node needs the kind to submit, search or verify such a job.
	Kinds []nonce.Kind
}

// WorkFunc computes the cells of exec jobs. It needs Item, Range or both. They are called from up to Work.Threads
// goroutines, and must return soon after ctx ends. An error or a panic fails the run, and all nodes can read its text
// and the stack of the panic. A call that is still running 5 s after ctx has ended is abandoned, and Health warns until it returns.
type WorkFunc struct {
	// Item returns the output for one item of a list, of at most nonce.MaxItemOutput bytes. The command prints the outputs
	// without a separator, so end each with a newline.
	Item func(ctx context.Context, item, payload string) (string, error)
	// Range returns the results among the numbers of a cell. Each value is encoded as JSON.
	Range func(ctx context.Context, cell nonce.Range, payload string) (map[uint64]any, error)
	// Timeout is how long one call may take: up to 24h, or 0 for 10m.
	Timeout time.Duration
}

// ownWork returns the kinds and programs that do not come from the configuration.
func ownWork(o *WorkOptions) (worker.Config, error) {
	cfg := worker.Config{Kinds: worker.DefaultKinds(), Programs: map[string]worker.Program{}}
	cfg.Kinds[nonce.ExecKind{}.Name()] = nonce.ExecKind{}
	if o == nil {
		return cfg, nil
	}
	const badName = "needs a name of 1 to 32 characters from a-z, 0-9 and -"
	invalid := func(field string, key any, why string) error {
		return NewError(CodeBadConfig, nil, fmt.Sprintf("Options.Work.%s[%#v] %s", field, key, why), "")
	}
	for i, kind := range o.Kinds {
		switch {
		case kind == nil:
			return cfg, invalid("Kinds", i, "is nil")
		case nonce.CheckProgramName(kind.Name()) != nil:
			return cfg, invalid("Kinds", i, badName)
		case cfg.Kinds[kind.Name()] != nil:
			return cfg, invalid("Kinds", i, "needs another name: "+kind.Name()+" is taken")
		}
		cfg.Kinds[kind.Name()] = kind
	}
	for name, f := range o.Funcs {
		switch {
		case nonce.CheckProgramName(name) != nil:
			return cfg, invalid("Funcs", name, badName)
		case f.Item == nil && f.Range == nil:
			return cfg, invalid("Funcs", name, "needs Item or Range")
		case f.Timeout < 0 || f.Timeout > nonce.MaxRunTime:
			return cfg, invalid("Funcs", name, "needs a Timeout from 0 to 24h")
		}
		cfg.Programs[name] = worker.Program{
			Run: f.call, Timeout: cmp.Or(f.Timeout, programTimeout), ListsOnly: f.Range == nil, RangesOnly: f.Item == nil,
		}
	}
	return cfg, nil
}

// call translates the request and the output of a program.
func (f WorkFunc) call(ctx context.Context, request []byte) ([]byte, error) {
	var r runRequest
	if err := json.Unmarshal(request, &r); err != nil {
		return nil, err
	}
	if r.Item != nil {
		output, err := f.Item(ctx, *r.Item, r.Payload)
		return []byte(output), err
	}
	results, err := f.Range(ctx, nonce.Range{Start: r.Start, End: r.End}, r.Payload)
	if err != nil {
		return nil, err
	}
	var output bytes.Buffer
	lines := json.NewEncoder(&output)
	lines.SetEscapeHTML(false)
	for _, n := range slices.Sorted(maps.Keys(results)) {
		if err := lines.Encode(map[string]any{"nonce": n, "value": results[n]}); err != nil {
			return nil, fmt.Errorf("the result for %d: %w", n, err)
		}
	}
	return output.Bytes(), nil
}
