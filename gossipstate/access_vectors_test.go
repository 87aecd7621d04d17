package gossipstate

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// The vectors in testdata/access.json are written by hand. A mismatch means that the protocol has changed.
func TestAccessVectors(t *testing.T) {
	b, err := os.ReadFile("testdata/access.json")
	require.NoError(t, err)
	var vectors []struct {
		Name       string
		Configured []string
		Entries    []struct {
			By, Key, Value string
			Clock          Clock `json:",string"`
			Deleted        bool
		}
		Expect struct {
			Authorities, Members []string
			ReadOnly             []string `json:"read_only"`
			Forgotten            map[string]string
			Writers              map[string][]string
		}
	}
	require.NoError(t, json.Unmarshal(b, &vectors))
	owner := func(s string) ID { return ID(unhex(t, s)) }
	names := func(ids []ID) []string {
		all := []string{}
		for _, id := range ids {
			all = append(all, hex.EncodeToString(id[:]))
		}
		return all
	}
	for _, v := range vectors {
		t.Run(v.Name, func(t *testing.T) {
			s := New(DefaultConfig(boardDomain))
			for _, e := range v.Entries {
				by := owner(e.By)
				if s.owners[by] == nil {
					s.owners[by] = &copyOf{owner: &by}
				}
				c := s.owners[by]
				entry := Entry{Key: e.Key, Value: unhex(t, e.Value), Version: 1, Clock: e.Clock, Tombstone: e.Deleted}
				c.tree, _ = c.tree.put(c.owner, entry, new(wire.Hasher))
			}
			var roots []ID
			for _, id := range v.Configured {
				roots = append(roots, owner(id))
			}
			a := s.Access(roots)
			require.Equal(t, v.Expect.Authorities, names(a.Authorities()))
			members := []ID{}
			for _, r := range a.Rules() {
				if r.Kind == RuleTakesPart && r.Role != RoleAuthority {
					members = append(members, r.Owner)
				}
			}
			require.Equal(t, v.Expect.Members, names(members))
			require.ElementsMatch(t, v.Expect.ReadOnly, names(a.Writers().ReadOnlyMembers()))
			require.Len(t, a.forgotten, len(v.Expect.Forgotten))
			for id, g := range v.Expect.Forgotten {
				require.Equal(t, g, strconv.FormatUint(uint64(a.forgotten[owner(id)]), 10))
			}
			for key, want := range v.Expect.Writers {
				_, writers, ruled := a.Writers().Rule(key)
				require.Equal(t, want != nil, ruled, key)
				if ruled {
					require.Equal(t, want, names(writers), key)
				}
			}
		})
	}
}
