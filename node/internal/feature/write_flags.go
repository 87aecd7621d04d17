package feature

import (
	"fmt"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// WriteFlags returns the flags by which a hint names the write rule with that prefix.
func WriteFlags(prefix string) string {
	if topic, ok := gossipstate.RuledTopic(prefix); ok {
		return `--write "*" --topic ` + topic
	}
	return fmt.Sprintf("--write %q", prefix)
}
