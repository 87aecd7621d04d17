package worker

// This file holds the input and output of the program of an exec job.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/internal/board"
)

// MaxOutput is the limit on the output of one run of a Program, in bytes.
const MaxOutput = board.MaxValue

// Program is a program that this node runs for exec jobs. docs/programs.md describes its request and its output.
type Program struct {
	// Timeout is how long one run may take, up to nonce.MaxRunTime. Required.
	Timeout time.Duration

	// Run processes one cell. The request is a line of JSON, and the output is a line of JSON for each result, at most MaxOutput bytes
	// in all. Run is called from up to Config.Threads goroutines, and must return soon after ctx ends: when the time is up, or when this
	// node no longer holds the cell. The text of an error is published to all nodes, and the stack of a panic only to the
	// submitter. Required.
	//
	// A call that is still running 5 s after ctx has ended is abandoned, and no longer counts towards Config.Threads. While 32
	// such calls are running, this node declines the program's jobs.
	//
	// In a job with a list, the request has the field "item", and the output is any data of up to nonce.MaxItemOutput bytes.
	Run func(ctx context.Context, request []byte) (output []byte, err error)

	// Exact says that Run returns an error whenever the end of ctx has cut it short. Its output then counts even if ctx has ended.
	Exact bool
	// ListsOnly makes this node decline the program's jobs that have a range instead of a list.
	ListsOnly bool
	// RangesOnly makes it decline those that have a list.
	RangesOnly bool
}

// RunError is an error of Program.Run with details for the submitter. All nodes can read them, except Stderr.
type RunError struct {
	Err        error  // required
	ExitStatus int    // 0 if there is none
	Stderr     string // only its last nonce.MaxStderr bytes are kept
	Stdout     string // kept only for an item of a list, and up to nonce.MaxFailedOutput bytes
}

func (e *RunError) Error() string { return e.Err.Error() }

func (e *RunError) Unwrap() error { return e.Err }

func (p Program) validate(name string) error {
	if p.Run == nil || p.Timeout <= 0 || p.Timeout > nonce.MaxRunTime {
		return fmt.Errorf("worker.Config.Programs[%q] needs Run, and a Timeout of at most %v", name, nonce.MaxRunTime)
	}
	return nonce.CheckProgramName(name)
}

// encodeRequest returns the input of the run of one cell.
func encodeRequest(id nonce.JobID, p nonce.Program, r nonce.Range, items []string) []byte {
	var item *string
	if p.HasList() {
		item = &items[r.Start]
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(struct { // strings and numbers always encode
		Job     string  `json:"job"`
		Program string  `json:"program"`
		Start   uint64  `json:"start,string"`
		End     uint64  `json:"end,string"`
		Payload string  `json:"payload"`
		Item    *string `json:"item,omitempty"`
	}{id.String(), p.Name, r.Start, r.End, p.Input, item})
	return b.Bytes()
}

// parseOutput returns the results in the output of the run of cell r.
func parseOutput(output []byte, r nonce.Range) ([]nonce.Result, error) {
	if len(output) > MaxOutput {
		return nil, fmt.Errorf("the output has %d bytes, at most %d", len(output), MaxOutput)
	}
	var results []nonce.Result
	seen, n := make(map[uint64]bool), 0
	for line := range bytes.Lines(output) {
		if n++; len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		result, err := parseResult(line)
		switch {
		case err != nil:
		case !r.Contains(result.Nonce):
			err = fmt.Errorf("nonce %d is outside the cell %v", result.Nonce, r)
		case seen[result.Nonce]:
			err = fmt.Errorf("nonce %d has a result already", result.Nonce)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d of the output: %w", n, err)
		}
		seen[result.Nonce] = true
		results = append(results, result)
	}
	return results, nil
}

func parseResult(line []byte) (nonce.Result, error) {
	v := struct {
		Nonce json.Number     `json:"nonce"` // accepts a string too
		Value json.RawMessage `json:"value"`
	}{Value: json.RawMessage("null")}
	if !utf8.Valid(line) || json.Unmarshal(line, &v) != nil {
		return nonce.Result{}, errors.New(`it is not JSON of the form {"nonce":"7","value":...}`)
	}
	n, err := strconv.ParseUint(v.Nonce.String(), 10, 64)
	if err != nil {
		return nonce.Result{}, errors.New(`"nonce" is missing or not a whole number below 2^64`)
	}
	var value bytes.Buffer
	_ = json.Compact(&value, v.Value) // Unmarshal has validated it
	if value.Len() > board.MaxResultValue {
		return nonce.Result{}, fmt.Errorf("the value has %d bytes, at most %d", value.Len(), board.MaxResultValue)
	}
	return board.ValueResult(n, value.String()), nil
}
