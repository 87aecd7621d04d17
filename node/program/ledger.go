// This file lists the runs that are under way, so that the next process can end what a crash has left of them.

package program

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
)

// ledgerLine is the size of a line of a Ledger's file. It has room for a marker and the identity of a process.
const ledgerLine = 96

// Ledger is a file that names the runs under way by their P2PNODE_RUN_ID. It is not synced, because no run outlives the machine.
// It is safe for concurrent use.
type Ledger struct {
	path  string
	owner string // this process, or "" on systems where descendants cannot be found

	mu   sync.Mutex
	used []bool // by line
}

// OpenLedger kills the remaining processes of the runs that the file at path lists, unless the process that started them still runs.
// Only Linux can find them. The file is created by the first run.
func OpenLedger(path string) *Ledger {
	text, _ := os.ReadFile(path) // there is none before the first run
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 2 && strings.HasPrefix(fields[0], envRunID+"=") {
			killAbandoned(fields[0], fields[1])
		}
	}
	_ = os.Remove(path)
	return &Ledger{path: path, owner: ownIdentity()}
}

// enter lists a run until leave is called. A nil Ledger lists nothing.
func (l *Ledger) enter(marker string) (leave func()) {
	if l == nil || l.owner == "" {
		return func() {}
	}
	l.mu.Lock()
	line := slices.Index(l.used, false)
	if line < 0 {
		line, l.used = len(l.used), append(l.used, false)
	}
	l.used[line] = true
	l.mu.Unlock()
	l.write(line, marker+" "+l.owner)
	return func() {
		l.write(line, "")
		l.mu.Lock()
		defer l.mu.Unlock()
		l.used[line] = false
	}
}

// write ignores errors, so that a full disk does not stop the runs. Their process groups still end with this process.
func (l *Ledger) write(line int, text string) {
	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	_, _ = f.WriteAt(fmt.Appendf(nil, "%-*s\n", ledgerLine-1, text), int64(line)*ledgerLine)
}
