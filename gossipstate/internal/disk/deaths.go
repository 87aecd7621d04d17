// This file stores this node's verdicts, so that its next process does not take old deaths for new ones.

package disk

import (
	"fmt"
	"maps"
	"slices"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/liveness"
)

// deaths tracks the store's list of dead members.
type deaths struct {
	recalled map[gossipstate.ID]liveness.Accusation // verdicts of the previous process on owners that are not loaded yet
	changed  bool                                   // the stored list is out of date
}

// deathsRecord names the list among the local records of the store.
const deathsRecord = "deaths"

// deathsChunk is the size in bytes of the longest list of accusations. The stored list is a sequence of such lists.
const deathsChunk = liveness.MaxAccusations * 69

func (s *deaths) load(st Store) error {
	encoded, err := st.Local(deathsRecord)
	if err != nil {
		return fmt.Errorf("loading the dead members: %w", err)
	}
	s.recalled = map[gossipstate.ID]liveness.Accusation{}
	for chunk := range slices.Chunk(encoded, deathsChunk) {
		deaths, _ := liveness.UnmarshalAccusations(chunk) // without a stored verdict, a member is judged again
		for _, death := range deaths {
			s.recalled[death.Owner] = death
		}
	}
	return nil
}

// takeChange returns the list to store, which may be empty, or nil if the stored one is up to date.
func (s *deaths) takeChange(live *liveness.Table) []byte {
	if !s.changed {
		return nil
	}
	s.changed = false
	encoded := []byte{}
	for chunk := range slices.Chunk(slices.AppendSeq(live.Deaths(), maps.Values(s.recalled)), liveness.MaxAccusations) {
		encoded = append(encoded, liveness.MarshalAccusations(chunk)...)
	}
	return encoded
}

// TakeDeath returns the stored verdict on owner once, and otherwise the zero Accusation.
func (d *Disk) TakeDeath(owner gossipstate.ID) liveness.Accusation {
	death := d.deaths.recalled[owner]
	delete(d.deaths.recalled, owner)
	return death
}

// KeepDeaths drops the verdicts that have not been taken, except those on dormant owners. Call it after loading the store.
func (d *Disk) KeepDeaths(dormant func(gossipstate.ID) bool) {
	maps.DeleteFunc(d.deaths.recalled, func(owner gossipstate.ID, _ liveness.Accusation) bool { return !dormant(owner) })
}

// Transition records a change of a member's status.
func (d *Disk) Transition(tr *liveness.Transition) {
	if tr.From == liveness.Dead || tr.To == liveness.Dead {
		d.deaths.changed = true
	}
}
