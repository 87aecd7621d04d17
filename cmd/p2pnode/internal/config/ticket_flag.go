package config

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/node"
)

// ticketFlag is the flag of an invite or a link. A second one would silently replace the first.
type ticketFlag string

func (f *ticketFlag) String() string { return string(*f) }
func (f *ticketFlag) Type() string   { return "string" }

func (f *ticketFlag) Set(text string) error {
	if *f != "" {
		return errors.New("can be given only once, because a node runs in one network; start another node with its own --home")
	}
	*f = ticketFlag(strings.TrimSpace(text))
	return nil
}

// CheckTickets fails if an invite or a link is given but empty, and the node does not know its network otherwise. That usually
// comes from an unset variable or a failed command, and the node would start a network of its own. flags are those of AddFlags.
func CheckTickets(cfg *node.Config, flags *pflag.FlagSet) error {
	if cfg.Network.Invite != "" || cfg.Network.Link != "" || cfg.RemembersNetwork() {
		return nil
	}
	const hint = "give the text that 'p2pnode access invite' or 'p2pnode link' has printed; to start a new network, leave it out"
	for _, key := range slices.Sorted(maps.Keys(tickets)) {
		if flag := strings.TrimPrefix(key, "network."); flags.Changed(flag) {
			return node.NewError(node.CodeBadConfig, nil, "--"+flag+" must not be empty, because this node has no network yet", hint)
		}
		for _, name := range []string{tickets[key], Setting{Key: key}.Env()} {
			if _, isSet := os.LookupEnv(name); isSet {
				return node.NewError(node.CodeBadConfig, nil, name+" must not be empty, because this node has no network yet", hint)
			}
		}
	}
	return nil
}
