// This file passes the items of a list to work programs.

package node

import (
	"bytes"
	"encoding/json"
	"errors"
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
	shellName       = regexp.MustCompile(`^(a|ba|da|k|z|fi|c|tc)?sh$`)
	shellOption     = regexp.MustCompile(`^[-+]`)
	scriptOption    = regexp.MustCompile(`^(-[a-zA-Z]*c[a-zA-Z]*|--command)$`)
	optionWithValue = regexp.MustCompile(`^[-+][a-zA-Z]*[oO][a-zA-Z]*$`) // such as -o pipefail
	rangeItem       = regexp.MustCompile(`^[0-9]+:[0-9]+$`)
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
	v.require(!hasMarkWithin(c.Command) && !itemIsScript(c.Command), field+"command", fmt.Sprintf("%q", c.Command),
		`an item must be a whole argument, and not a script; to use it within one, write ["sh", "-c", 'cp -- "$1" "$1.bak"', "sh", "{}"]`)
}

// hasMarkWithin reports whether command has an itemMark that no item would replace.
func hasMarkWithin(command []string) bool {
	return strings.Contains(strings.Join(withItem(command, ""), " "), itemMark)
}

// itemIsScript reports whether a shell in command would take an item as its script, which is the first operand after -c.
func itemIsScript(command []string) bool {
	var inShell, scriptIsNext, isOptionValue bool
	for _, arg := range withItem(command, itemMark) {
		switch {
		case scriptIsNext && arg == itemMark:
			return true
		case isOptionValue:
			isOptionValue = false
		case inShell && shellOption.MatchString(arg):
			scriptIsNext = scriptIsNext || scriptOption.MatchString(arg)
			isOptionValue = optionWithValue.MatchString(arg)
		default:
			inShell, scriptIsNext = inShell || shellName.MatchString(filepath.Base(arg)), false
		}
	}
	return false
}

// runRequest is what a worker pool passes to a program.
type runRequest struct {
	Job     string  `json:"job"`
	Program string  `json:"program"`
	Start   uint64  `json:"start,string,omitempty"`
	End     uint64  `json:"end,string,omitempty"`
	Payload string  `json:"payload"`
	Item    *string `json:"item"`
}

// errRangeAsItem keeps a program for ranges, which ignores items, from reporting that it has found nothing.
var errRangeAsItem = errors.New(`the item is a range: submit it with --range, or set input = "json" if the program reads items`)

// withoutCell returns the request for an item. Its cell is only a line number, which a program must not take for a range.
func (r runRequest) withoutCell() []byte {
	r.Start, r.End = 0, 0
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(r) // strings always encode
	return b.Bytes()
}

// passItem adds the item in the request s.Input to s, if it has one.
func passItem(s *program.Spec, input string) error {
	var request runRequest
	if err := json.Unmarshal(s.Input, &request); err != nil || request.Item == nil {
		return err
	}
	s.Env = append(s.Env, program.ItemEnv(*request.Item, strconv.FormatUint(request.End, 10), request.Payload)...)
	s.MaxOutput = nonce.MaxItemOutput
	switch {
	case input == inputArgument:
		s.Command, s.Input = withItem(s.Command, *request.Item), nil
	case input == inputLine:
		s.Input = []byte(*request.Item + "\n")
	case input == "" && rangeItem.MatchString(*request.Item):
		return errRangeAsItem
	default:
		s.Input = request.withoutCell()
	}
	return nil
}
