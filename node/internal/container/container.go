// Package container derives the default of state.max_memory from the memory limit of the process's container.
package container

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
)

const (
	// stateShare is the part of a container's memory that state may take by default: a quarter. The rest is for the process itself, for
	// garbage, and for the second copy of an owner's state that a join, an export or an import holds for a moment.
	stateShare = 4
	// leastDefaultMemory is the smallest default of state.max_memory, in MiB. It is the default of an open wan network.
	leastDefaultMemory = 16
)

// Budget lowers a memory budget, in MiB, to what suits the container. Without a limit it returns budget.
func Budget(budget int) int { return withinContainer(budget, containerMemory(os.DirFS("/"))) }

// withinContainer lowers a budget in MiB to what suits a container of limit bytes.
func withinContainer(budget int, limit int64) int {
	return int(min(int64(budget), max(leastDefaultMemory, limit/stateShare>>20)))
}

// containerMemory returns the lowest memory limit, in bytes, of this process's control group and its ancestors, or math.MaxInt64 if there
// is none. root is the root of the file system. Both versions of Linux control groups are read at their usual mount points.
func containerMemory(root fs.FS) int64 {
	lowest := int64(math.MaxInt64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // other systems have no such file
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy, controllers, path
		mount, file := "sys/fs/cgroup", "memory.max"
		switch {
		case len(fields) < 3:
			continue
		case fields[1] == "memory":
			mount, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		case fields[1] != "":
			continue
		}
		for group := path.Join("/", fields[2]); ; group = path.Dir(group) {
			text, _ := fs.ReadFile(root, path.Join(mount, group, file)) // a container sees only some of the groups
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && limit > 0 {
				lowest = min(lowest, limit)
			}
			if group == "/" {
				break
			}
		}
	}
	return lowest
}
