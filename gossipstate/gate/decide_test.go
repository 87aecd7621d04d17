package gate

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDecide(t *testing.T) {
	for name, c := range map[string]struct {
		evidence          Evidence
		unlisted, private Verdict
	}{
		"a stranger":                    {Evidence{}, Refused, Refused},
		"proves the secret":             {Evidence{Proved: true}, Member, Refused},
		"meets an open node":            {Evidence{Open: true}, Member, Refused},
		"is on the access list":         {Evidence{Listed: true}, Refused, Member},
		"reads a feed, or by a link":    {Evidence{Reads: true}, Reader, Reader},
		"presents an invite":            {Evidence{Invited: true}, Refused, Visitor},
		"is a relay":                    {Evidence{Server: true}, Visitor, Visitor},
		"is a relay with the secret":    {Evidence{Server: true, Proved: true}, Member, Visitor},
		"is a reader that was granted":  {Evidence{Reads: true, Listed: true}, Reader, Member},
		"is a reader that has an offer": {Evidence{Reads: true, Invited: true}, Reader, Reader},
	} {
		require.Equal(t, c.unlisted, Decide(c.evidence), "without authorities, a peer that %s", name)
		c.evidence.Private = true
		require.Equal(t, c.private, Decide(c.evidence), "in a private network, a peer that %s", name)
	}
}
