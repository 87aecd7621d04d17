// Package container derives the default of state.max_memory from the memory of the machine, or of the process's container.
package container

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"github.com/pbnjay/memory"
)

const (
	// stateShare is the part of that memory that state may take by default: a quarter. The rest is for the process itself, for
	// garbage, and for the second copy of an owner's state that a join, an export or an import holds for a moment.
	stateShare = 4
	// leastDefaultMemory is the smallest default of state.max_memory, in MiB. It is the default of an open node.
	leastDefaultMemory = 16
)

// Budget lowers a memory budget, in MiB, to what suits the machine and the container.
func Budget(budget int) int { return budgetFor(budget, os.DirFS("/"), memory.TotalMemory()) }

// budgetFor is Budget with the root of the file system, and the machine's memory in bytes, which is 0 if it is unknown.
func budgetFor(budget int, root fs.FS, machine uint64) int {
	limit := containerMemory(root)
	if machine > 0 && machine < uint64(limit) {
		limit = int64(machine)
	}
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
