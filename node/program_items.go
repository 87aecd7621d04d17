// This file passes the items of a list to work programs.

package node

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/node/program"
	"github.com/p2pnode/p2pnode/nonce"
)

// The values of ProgramConfig.Input.
const (
	inputJSON     = "json"
	inputArgument = "argument"
	inputLine     = "line"
)

// itemMark is the argument that an item replaces. It is never replaced within an argument, which may be a script.
const itemMark = "{}"

var (
	shellName    = regexp.MustCompile(`^(a|ba|da|k|z|fi|c|tc)?sh$`)
	scriptOption = regexp.MustCompile(`^-[a-z]*c[a-z]*$`)
)

// withItem returns command with item in place of each itemMark, or as the last argument if there is none.
func withItem(command []string, item string) []string {
	if command = slices.Clone(command); !slices.Contains(command[1:], itemMark) {
		return append(command, item)
	}
	for i := 1; i < len(command); i++ {
		if command[i] == itemMark {
			command[i] = item
		}
	}
	return command
}

// programInput checks how a program gets its items.
func (v *validator) programInput(field string, c ProgramConfig) {
	v.require(slices.Contains([]string{"", inputJSON, inputArgument, inputLine}, c.Input), field+"input", strconv.Quote(c.Input),
		"must be json, argument or line")
	if c.Input != inputArgument || !program.Valid(c.Command) {
		return
	}
	full := withItem(c.Command, itemMark)
	at := 1 + slices.Index(full[1:], itemMark)
	isShell := func(arg string) bool { return shellName.MatchString(filepath.Base(arg)) }
	isScript := scriptOption.MatchString(full[at-1]) && slices.ContainsFunc(full[:at], isShell)
	isPart := len(full) > len(c.Command) && strings.Contains(strings.Join(c.Command, " "), itemMark)
	v.require(!isScript && !isPart, field+"command", fmt.Sprintf("%q", c.Command),
		`an item must be a whole argument, and not a script; for a shell, write ["sh", "-c", 'wc -l <"$1"', "sh", "{}"]`)
}

// runRequest is what a worker pool passes to a program.
type runRequest struct {
	Start, End uint64 `json:",string"`
	Payload    string
	Item       *string
}

// passItem adds the item in the request s.Input to s, if it has one.
func passItem(s *program.Spec, input string) error {
	var request runRequest
	if err := json.Unmarshal(s.Input, &request); err != nil || request.Item == nil {
		return err
	}
	s.Env = append(s.Env, program.ItemEnv(*request.Item, strconv.FormatUint(request.End, 10), request.Payload)...)
	s.MaxOutput = nonce.MaxItemOutput
	switch input {
	case inputArgument:
		s.Command, s.Input = withItem(s.Command, *request.Item), nil
	case inputLine:
		s.Input = []byte(*request.Item + "\n")
	}
	return nil
}
