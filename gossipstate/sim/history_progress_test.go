package sim

// This file checks that a network works again once its faults have ended.

const (
	staysFull     violationKind = "full-after-settling"
	staysStale    violationKind = "stale-after-settling"
	refusesWrites violationKind = "refuses-writes-after-settling"
	stuckWrite    violationKind = "write-stuck-after-settling"
)

// checkBudgets checks that all nodes run, and have room for all state.
func (f *fleet) checkBudgets() {
	for _, n := range f.readers() {
		if n.proc == nil {
			f.fail(refusesWrites, "", "n%d does not start", n.index)
			return
		}
		if n.proc.Life.Stale(mainTopicName) {
			f.fail(staysStale, "", "n%d is still stale", n.index)
		}
		lacking := n.proc.LackingOwners(f.s.now())
		if used := n.proc.Memory.Footprint(); used > f.s.maxMemory || len(lacking) > 0 {
			f.fail(staysFull, "", "n%d uses %d of %d KiB for %d live keys, and has no room for %d owners",
				n.index, used>>10, f.s.maxMemory>>10, liveKeysOn(n.proc), len(lacking))
		}
	}
}

// checkWriteSpreads checks that writer accepts a write, and that it reaches all readers.
func (f *fleet) checkWriteSpreads(writer *node) {
	key, value := "probe/"+writer.name(), f.s.Now().String()
	if err := f.s.Set(writer.index, key, value); err != nil {
		f.fail(refusesWrites, "", "n%d refuses a write: %v", writer.index, err)
	}
	for _, n := range f.readers() {
		_, arrived, _ := f.s.runUntil(day/4, func() bool {
			got, _ := f.s.Get(n.index, key, writer.index)
			return got == value
		})
		if !arrived {
			f.fail(stuckWrite, key, "a write of n%d does not reach n%d", writer.index, n.index)
		}
	}
}

func liveKeysOn(p *process) (count int) {
	for r := range mainStateOf(p).Scan("", "") {
		if r.Live() {
			count++
		}
	}
	return count
}
