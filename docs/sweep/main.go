// Sweep is an example of a program for exec jobs. It runs a command once for each number of a cell and reports the numbers for which the
// command fails. With the numbers as seeds, a network can search for the rare failures of a randomized test or a simulation.
//
// Usage, in a worker's config.toml:
//
//	[[work.program]]
//	name = "model"
//	command = ["./sweep", "./model.test", "-test.run=TestModel", "-rapid.seed={}"]
//
// Each {} in the arguments is replaced with the number. The job's payload is the command's standard input.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

type request struct {
	Start   uint64 `json:"start,string"`
	End     uint64 `json:"end,string"`
	Payload string `json:"payload"`
}

type result struct {
	Nonce uint64 `json:"nonce,string"`
	Value string `json:"value"`
}

func main() {
	if err := sweep(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "sweep:", err)
		os.Exit(1)
	}
}

func sweep(command []string, in io.Reader, out io.Writer) error {
	if len(command) == 0 {
		return errors.New("usage: sweep COMMAND [ARGUMENT...]")
	}
	var req request
	if err := json.NewDecoder(in).Decode(&req); err != nil {
		return fmt.Errorf("reading the request: %w", err)
	}
	for n := req.Start; n < req.End; n++ {
		var args []string
		for _, arg := range command[1:] {
			args = append(args, strings.ReplaceAll(arg, "{}", strconv.FormatUint(n, 10)))
		}
		cmd := exec.Command(command[0], args...)
		cmd.Stdin = strings.NewReader(req.Payload)
		err := cmd.Run()
		if exit, failed := errors.AsType[*exec.ExitError](err); failed {
			// The value leaves out the command's output, so that it is the same on every worker, as --verify requires.
			err = json.NewEncoder(out).Encode(result{Nonce: n, Value: exit.String()})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
