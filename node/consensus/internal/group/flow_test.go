package group_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/consensus/internal/grouptest"
)

func TestAVoterCatchesUpOverASlowLinkAndTheLeaderStays(t *testing.T) {
	const bitsPerSecond = 2_000_000
	for name, backlog := range map[string]struct{ items, size, retain int }{
		"many entries":  {items: 120, size: 16_000},
		"large entries": {items: 2, size: 1_000_000},
		"a snapshot":    {items: 20, size: 100_000, retain: 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := start(t, 3, 3, func(_ *node, cfg *group.Config) { cfg.RetainEntries = backlog.retain })
				leader := c.leader()
				away, third := c.others(3, leader)[0], c.others(3, leader)[1]
				away.Stop()
				for i := range backlog.items {
					c.add(leader, fmt.Sprint(i, strings.Repeat("x", backlog.size)))
				}
				term := leader.App().Status().Term

				away.BitsPerSecond = bitsPerSecond
				away.Start()
				grouptest.Within(t, time.Minute, "the voter hears of the leader", func() bool { return away.App().Status().Term == term })
				time.Sleep(time.Second)
				third.Kill() // the leader now depends on the slow voter for its quorum
				transfer := time.Duration(backlog.items*backlog.size*8) * time.Second / bitsPerSecond
				grouptest.Within(t, transfer*3/2, "the voter catches up", func() bool {
					require.Same(t, leader, c.leader())
					return len(away.App().items()) == backlog.items
				})
				require.Equal(t, term, leader.App().Status().Term)
			})
		})
	}
}
