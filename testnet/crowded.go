// This file keeps Go's runtime from wasting the cores that many nodes share. With several processors, each message wakes further
// threads, which then spin.

package testnet

import (
	"os"
	"os/exec"
	"runtime"
)

// crowdedAbove is the number of nodes for each core above which each node uses one processor (guess).
const crowdedAbove = 16

// spawnNode starts node i of p.
func (l Layout) spawnNode(p Plan, i int, bootstrap []string) (*Child, error) {
	if len(p.Nodes) <= crowdedAbove*runtime.GOMAXPROCS(0) {
		return l.Spawn(p.Nodes[i], bootstrap)
	}
	return l.SpawnBy(startInCrowd, p.Nodes[i], bootstrap, p.Nodes[i].LoopbackFlags()...)
}

func startInCrowd(cmd *exec.Cmd) error {
	if os.Getenv("GOMAXPROCS") == "" {
		cmd.Env = append(cmd.Env, "GOMAXPROCS=1")
	}
	return cmd.Start()
}
