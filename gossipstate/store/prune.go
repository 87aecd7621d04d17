package store

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// keptQuarantines is how many damaged files are kept beside the store, including the newest. Guess: enough to
// investigate a recurring fault without wasting disk space.
const keptQuarantines = 3

// aside matches the suffix that moveAside appends: a time, and a sequence number within that second.
var aside = regexp.MustCompile(`^\.corrupt-(\d{8}T\d{6}Z)(?:-(\d{1,9}))?$`)

// quarantined is a damaged file that moveAside has renamed.
type quarantined struct {
	path   string
	when   string
	number int
}

// pruneQuarantines deletes the oldest damaged files of path, and returns the deleted paths. It always keeps newest, the
// file that was just renamed, even if a wrong clock makes it look old.
func pruneQuarantines(path, newest string) (pruned []string) {
	all := quarantines(path)
	all = slices.DeleteFunc(all, func(q quarantined) bool { return q.path == newest })
	for len(all) > keptQuarantines-1 {
		if os.Remove(all[0].path) == nil { // a file that cannot be deleted does no harm
			pruned = append(pruned, all[0].path)
		}
		all = all[1:]
	}
	return pruned
}

// quarantines lists the damaged files that were renamed from path, oldest first.
func quarantines(path string) []quarantined {
	dir, base := filepath.Split(path)
	entries, err := os.ReadDir(filepath.Clean(dir + "."))
	if err != nil {
		return nil
	}
	var all []quarantined
	for _, e := range entries {
		rest, found := strings.CutPrefix(e.Name(), base)
		m := aside.FindStringSubmatch(rest)
		if !found || m == nil || !e.Type().IsRegular() {
			continue
		}
		number := 1 // the first file of a second has no number
		if m[2] != "" {
			number, _ = strconv.Atoi(m[2]) // cannot fail: at most 9 digits
		}
		all = append(all, quarantined{dir + e.Name(), m[1], number})
	}
	slices.SortFunc(all, func(a, b quarantined) int {
		return cmp.Or(strings.Compare(a.when, b.when), cmp.Compare(a.number, b.number))
	})
	return all
}
