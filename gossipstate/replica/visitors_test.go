package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// withdrawFor gives up n's value once its successor has arrived. In an open network, only a node that needs the quota
// does that.
func (n *node) withdrawFor(key, successor string) {
	n.comesToShow(key, successor)
	n.force("main", gossipstate.Mutation{Key: key, Withdraw: true})
}

func TestServersKeepTheirKeysAndStayCurrentWhenVisitorsVanish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.timeLimits = true
		for range 5 {
			n := c.start(withConfig(func(cfg *Config) { cfg.Keep, cfg.Liveness.ForgetAfter = false, 3*time.Minute }))
			for _, earlier := range c.nodes[:len(c.nodes)-1] {
				c.connect(n, earlier)
			}
		}
		servers, visitors := c.nodes[:2], c.nodes[2:]
		write := func(n *node, mutations ...gossipstate.Mutation) {
			_, err := n.topic(t).Write(t.Context(), mutations...)
			require.NoError(t, err)
			within(t, time.Minute, "all agree", func() bool { return c.equal(c.nodes...) })
		}
		set := func(key, value string) gossipstate.Mutation {
			return gossipstate.Mutation{Key: key, Value: []byte(value)}
		}
		write(servers[0], set("release", "1.0"), set("deleted", "1.0"))
		write(visitors[0], set("release", "trial"), set("deleted", "trial"))
		write(visitors[1], set("release", "other"), gossipstate.Mutation{Key: "deleted", Delete: true})
		time.Sleep(10 * time.Second) // the visitors become established
		for _, v := range visitors {
			v.crash()
		}
		servers[0].comesToBe(ContactCutOff)
		for _, s := range servers {
			s.comesToBe(ContactCurrent)
			require.NotZero(t, s.digest(t, wire.Members, visitors[0].self), "that does not wait until they are forgotten")
		}
		for _, s := range servers {
			within(t, 5*time.Minute, "the first value shows again", func() bool {
				value := s.get(t, "release")
				require.NotEmpty(t, value)
				return value == "1.0"
			})
			require.Empty(t, s.get(t, "deleted"))
		}
	})
}
