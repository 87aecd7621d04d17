// This file rewrites errors and hints for a program that has called Start. The node's texts name settings as the command's
// users write them, but such a program has neither flags nor a config.toml.

package node

import (
	"errors"
	"reflect"
	"regexp"
	"strings"
	"sync"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

// goNames returns the Go field for each key of config.toml and each flag.
var goNames = sync.OnceValue(func() map[string]string {
	names := map[string]string{"config.toml": "Config", "--home": "Config.DataDir", "--new-access-list": "Options.NewList"}
	for _, s := range settingsOf("", reflect.ValueOf(Config{})) {
		if strings.Contains(s.key, ".") { // the other keys are ordinary words
			names[s.key] = "Config." + s.field
		}
		if flag := s.tag.Get("flag"); flag != "" {
			names["--"+flag] = "Config." + s.field
		}
	}
	return names
})

// textToken matches a quoted value or a command line, which must both stay as they are, or else one word or path.
var textToken = regexp.MustCompile(`"[^"]*"|p2pnode [a-z][^';,]*|[\w./-]*\w`)

// withGoNames returns text with Go fields in place of keys and flags.
func withGoNames(text string) string {
	return textToken.ReplaceAllStringFunc(text, func(word string) string {
		if field, isSetting := goNames()[word]; isSetting {
			return field
		}
		return word
	})
}

// goError applies withGoNames to an *Error, also among joined errors.
func goError(err error) error {
	switch e := err.(type) {
	case *Error:
		renamed := *e
		renamed.Detail, renamed.Hint, renamed.Lines = withGoNames(e.Detail), withGoNames(e.Hint), convert(e.Lines, withGoNames)
		return &renamed
	case interface{ Unwrap() []error }:
		if joined := errors.Join(e.Unwrap()...); joined.Error() == err.Error() { // fmt.Errorf adds text of its own
			return errors.Join(convert(e.Unwrap(), goError)...)
		}
	}
	return err
}

// callerError returns err in the terms of the node's caller.
func (n *Node) callerError(err error) error {
	if n.embedded {
		return goError(err)
	}
	return err
}

// nameGoFields applies withGoNames to the findings of a node that was created by Start.
func (n *Node) nameGoFields(r *feature.Report) {
	if !n.embedded {
		return
	}
	for i := range r.Problems {
		p := &r.Problems[i]
		p.Detail, p.Hint = withGoNames(p.Detail), withGoNames(p.Hint)
	}
	for i := range r.Checks {
		c := &r.Checks[i]
		c.Detail, c.Hint = withGoNames(c.Detail), withGoNames(c.Hint)
	}
}
