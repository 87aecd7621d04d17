package gossipstate

import (
	"fmt"
	"strings"
)

// LayerPrefix starts the keys that are reserved for layers on top of the state, such as broadcasts and rings. Like all keys under
// OwnedPrefix they belong to their writer alone. They have no history.
const LayerPrefix = OwnedPrefix + ".p2pnode/"

// maxLayerName is the longest name of an event, gauge, ring or query, in bytes.
const maxLayerName = 64

// NameError reports a name that a layer cannot use.
type NameError struct {
	What string // such as "ring"
	Name string
}

func (e *NameError) Error() string {
	return fmt.Sprintf("%s name %.80q: must be 1 to %d characters of a-z, 0-9, '.', '_' and '-', and not only dots", e.What, e.Name, maxLayerName)
}

// CheckName returns a *NameError unless name is 1 to 64 characters of a-z, 0-9, '.', '_' and '-'. A name of dots alone is refused too,
// because it cannot be a segment of a URL path. what says what is named, such as "ring".
func CheckName(what, name string) error {
	allowed := func(r rune) bool {
		return r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || strings.ContainsRune("._-", r)
	}
	if len(name) > maxLayerName || strings.Trim(name, ".") == "" || strings.TrimFunc(name, allowed) != "" {
		return &NameError{what, name}
	}
	return nil
}

// Internal reports whether key is written by p2pnode itself for work or for a layer. Such keys change often, and are
// never reverted to old values.
func Internal(key string) bool {
	return strings.HasPrefix(key, WorkPrefix) || strings.HasPrefix(key, LayerPrefix)
}
