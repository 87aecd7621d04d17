package container

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestTheDefaultMemoryBudgetFollowsTheContainerLimit(t *testing.T) {
	for _, c := range []struct {
		what   string
		files  map[string]string
		budget int
	}{
		{"no control groups", nil, 256},
		{"no limit", map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "max\n"}, 256},
		{"a container", map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "268435456\n"}, 64},
		{"a tiny container", map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "1048576\n"}, 16},
		{"a limit on the parent", map[string]string{
			"proc/self/cgroup": "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max": "max\n", "sys/fs/cgroup/a/memory.max": "536870912\n",
		}, 128},
		{"version 1", map[string]string{
			"proc/self/cgroup": "3:cpu:/x\nnonsense\n2:memory:/docker/1\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "134217728\n",
		}, 32},
	} {
		root := fstest.MapFS{}
		for name, text := range c.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		require.Equal(t, c.budget, budgetFor(256, root, 8<<30), c.what)
	}
}

func TestTheDefaultMemoryBudgetFollowsTheMachine(t *testing.T) {
	for machine, budget := range map[uint64]int{0: 256, 32 << 20: 16, 512 << 20: 128, 8 << 30: 256} {
		require.Equal(t, budget, budgetFor(256, fstest.MapFS{}, machine), "%d bytes", machine)
	}
	require.Equal(t, 16, budgetFor(16, fstest.MapFS{}, 8<<30))
}
