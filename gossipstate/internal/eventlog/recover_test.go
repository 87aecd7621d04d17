package eventlog

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func branch(t *testing.T, values ...Value) (b Branch) {
	for _, v := range values {
		slot, _ := slotOf(v.Key)
		s, err := decodeSegment(slot, v.Data)
		require.NoError(t, err)
		if stored := (storedSegment{s, &gossipstate.Entry{Version: 1, Expires: 7}}); slot == headSlot {
			b.head = &stored
		} else {
			b.segments = append(b.segments, stored)
		}
	}
	return b
}

func TestRepairPrefersTheLongerCopyOfOneGenerationWithoutAGap(t *testing.T) {
	ours := branch(t, value(headSlot, after(1)), value(0, after(0), record()))
	longer := value(0, after(0), record(), record())
	lost := branch(t, value(headSlot, after(2)), longer)
	require.Equal(t, []gossipstate.Mutation{{Key: Prefix, Value: after(2).encode()}, {Key: longer.Key, Value: longer.Data, Expires: 7}},
		ours.Repair(ours, lost))
	require.Empty(t, lost.Repair(ours, lost))
}

func TestRepairSendsTheEventsOfARevertedAuthorAgain(t *testing.T) {
	event := func(payload string) []byte {
		return appendRecord(nil, &Message{Name: "e", Payload: []byte(payload)}, epoch, nil)
	}
	lostValues := []Value{value(headSlot, after(2)), value(0, after(0), event("saved"), event("confirmed"))}
	ourValues := []Value{value(headSlot, after(3)), value(0, after(0), event("saved"), event("new")), value(1, after(2), event("newer"))}
	ours, lost := branch(t, ourValues...), branch(t, lostValues...)
	for _, merged := range [][]Value{ourValues, append(lostValues, ourValues[2])} {
		values := slices.Clone(merged)
		for _, m := range branch(t, merged...).Repair(ours, lost) {
			values = slices.DeleteFunc(values, func(v Value) bool { return v.Key == m.Key })
			if !m.Delete {
				values = append(values, Value{m.Key, m.Value})
			}
		}
		logs := NewLogs()
		require.Zero(t, logs.Update(author(a), values, epoch))
		for read, want := range map[uint64][]string{1: {"confirmed", "gap", "new", "newer"}, 2: {"gap", "new", "newer"}} {
			deliveries, _ := NewSequencer(logs, Cursor{}.Advance(at(a, after(0).after.Generation, read))).Next(epoch, 10)
			var got []string
			for _, d := range deliveries {
				if d.Event == nil {
					got = append(got, "gap")
				} else {
					got = append(got, string(d.Event.Payload))
				}
			}
			require.Equal(t, want, got)
		}
	}
}

func TestRepairLeavesOnlyAGapIfNoSlotIsFree(t *testing.T) {
	values := []Value{value(headSlot, header{after: Position{5, maxSegments}})}
	for slot := range maxSegments {
		values = append(values, value(slot, header{after: Position{5, uint64(slot)}}, record()))
	}
	logs := NewLogs()
	logs.Update(author(a), values, epoch)
	read := Cursor{}.Advance(at(a, 5, maxSegments))

	ours := branch(t, values...)
	repair := ours.Repair(ours, branch(t, value(headSlot, after(1)), value(0, after(0), record())))
	require.Len(t, repair, 1)
	values[0].Data = repair[0].Value
	logs.Update(author(a), values, epoch)
	deliveries, _ := NewSequencer(logs, read).Next(epoch, 10)
	require.Equal(t, "a[?]", short(deliveries))
}

func TestOnlyTheMostRecentDeparturesAreRemembered(t *testing.T) {
	logs := NewLogs()
	for i := range 2 * maxDeparted {
		logs.Update(author(i), []Value{value(headSlot, after(1))}, epoch)
		logs.Update(author(i), nil, epoch.Add(time.Duration(i)*time.Second))
	}
	require.Len(t, logs.Oldest().Positions(), maxDeparted)
	require.False(t, slices.ContainsFunc(logs.Traces(), func(t Trace) bool { return t.Departed.Before(epoch.Add(maxDeparted * time.Second)) }))
}
