package replica

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func TestNetworkThatTurnsPrivateKeepsTheKeysOfItsFormerMembers(t *testing.T) {
	// The writer's copy is still held, or its key is adopted, or the writer is forgotten too.
	for _, absence := range []time.Duration{0, 4 * time.Minute, 15 * time.Minute} {
		t.Run(fmt.Sprint(absence), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				brief := withConfig(func(cfg *Config) { cfg.KeepAfter, cfg.Liveness.ForgetAfter = time.Minute, 10*time.Minute })
				founder, writer := c.machine(brief), c.machine(brief)
				c.connect(founder.node, writer.node)
				writer.set(t, "color", "red")
				writer.set(t, "size", "9")
				want := map[string]string{"color": "red", "size": "9"}
				within(t, time.Minute, "the keys arrive", func() bool { return len(founder.values(t)) == len(want) })
				writer.halt()
				time.Sleep(absence)

				key := founder.key
				founder.options = append(founder.options, underAuthorities(key))
				for range 2 {
					founder.restart()
					for range 120 {
						require.Equal(t, want, founder.values(t))
						time.Sleep(time.Second)
					}
				}

				founder.del(t, "size")
				writer.options = append(writer.options, underAuthorities(key))
				writer.boot()
				founder.grant(t, writer.node)
				writer.reach(founder.node)
				time.Sleep(3 * time.Minute)
				for _, m := range []*machine{founder, writer} {
					require.Equal(t, map[string]string{"color": "red"}, m.values(t))
				}

				_, err := founder.EditAccess(t.Context(), func(a *gossipstate.Access, by gossipstate.ID) ([]gossipstate.Mutation, error) {
					return a.Revoke(by, writer.self)
				})
				require.NoError(t, err)
				within(t, time.Minute, "a revocation removes the key", func() bool { return len(founder.values(t)) == 0 })
			})
		})
	}
}

func TestNewPrivateNetworkHonorsNoStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newKey(t)
		founder := newCluster(t).machine(withKey(key), underAuthorities(key))
		time.Sleep(time.Minute)
		founder.inLoop(t, func(l *loop) {
			require.False(t, l.holder.Access().Empty())
			require.False(t, l.holder.Access().Honors(gossipstate.ID{1}, "key"))
		})
	})
}
