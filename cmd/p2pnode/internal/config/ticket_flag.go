package config

import (
	"errors"
	"strings"
)

// ticketFlag is the flag of an invite or a link. An empty one usually comes from an unset variable or a failed command, and the
// node would start an open network of its own. A second one would silently replace the first.
type ticketFlag string

func (f *ticketFlag) String() string { return string(*f) }
func (f *ticketFlag) Type() string   { return "string" }

func (f *ticketFlag) Set(text string) error {
	if strings.TrimSpace(text) == "" {
		return errors.New("must not be empty")
	}
	if *f != "" {
		return errors.New("can be given only once, because a node runs in one network; start another node with its own --home")
	}
	*f = ticketFlag(text)
	return nil
}
