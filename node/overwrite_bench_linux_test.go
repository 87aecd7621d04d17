package node

import (
	"flag"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

var foreignKeys = flag.Int("foreign-keys", 0, "number of keys in TestCostOfReplacingForeignKeys")

// TestCostOfReplacingForeignKeys is a benchmark. One node deletes or overwrites all keys of another, 1,000 a second in virtual time.
// It prints the CPU time of both for each key until the other has withdrawn its values, less that of an equal time at rest.
//
//	go -C node test -run CostOfReplacingForeignKeys -foreign-keys 100000
func TestCostOfReplacingForeignKeys(t *testing.T) {
	if *foreignKeys == 0 {
		t.Skip("this is a benchmark: set -foreign-keys")
	}
	for _, change := range []string{"delete", "overwrite"} {
		t.Run(change, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startSimFeed(t, byKey, 2)
				changeAllKeys(t, s.members[0], false)
				time.Sleep(10 * time.Second)
				before := usedCPU(t)
				changeAllKeys(t, s.members[1], change == "delete")
				time.Sleep(2 * time.Minute)
				busy := usedCPU(t) - before
				time.Sleep(time.Duration(*foreignKeys)*time.Millisecond + 2*time.Minute)
				idle := usedCPU(t) - before - busy
				fmt.Printf("%s: %v a key\n", change, (busy-idle)/time.Duration(*foreignKeys))
			})
		})
	}
}

func changeAllKeys(t *testing.T, m *simMember, deletes bool) {
	const batch = 500
	for first := 0; first < *foreignKeys; first += batch {
		mutations := make([]gossipstate.Mutation, batch)
		for i := range mutations {
			mutations[i] = gossipstate.Mutation{Key: fmt.Sprint("app/", first+i), Delete: deletes}
		}
		_, err := m.topic(t).Write(t.Context(), mutations...)
		require.NoError(t, err)
		time.Sleep(batch * time.Millisecond)
	}
}

func usedCPU(t testing.TB) time.Duration {
	var u syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
