package gossipstate

// This file stores the log of changes in the access list itself, so that it is signed, replicated and backed up with it.

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// logPrefix is followed by TIME.GENERATION.AUTHORITY, in hex. The value is a segment: one JSON object in each line.
	// Only one process ever appends to a segment, so merging lists loses no line.
	logPrefix = AccessPrefix + "log/"

	// The limits leave most of an authority's quota to the rules. Guesses.
	logSegmentBytes = 4 << 10 // from which the next segment begins
	maxLogBytes     = 192 << 10
	maxLogSegments  = 128
)

// AccessEvent is an entry of the access log.
type AccessEvent struct {
	Time      uint64 // Unix ms, by the authority's clock
	Authority ID
	Actor     string // who asked the authority, such as "token ci"; "" if no caller was named

	// Action is grant, join, retire, revoke, forget, allow-write, deny-write, open-write, invite, revoke-invite,
	// publish, unpublish or restore. More may be added.
	Action string
	Member ID     // the peer that it concerns; zero if there is none
	Name   string // of Member at that time, or the one that an invite gives; may be empty
	Detail string // for people: the role, the prefix, the topic or the invite
}

// logLine is the stored form of an AccessEvent.
type logLine struct {
	Time   uint64 `json:"time"`
	Actor  string `json:"actor,omitempty"`
	Action string `json:"action"`
	Member string `json:"member,omitempty"` // in hex
	Name   string `json:"name,omitempty"`
	Detail string `json:"detail,omitempty"`
}

func (e *AccessEvent) encode() []byte {
	line := logLine{Time: e.Time, Actor: e.Actor, Action: e.Action, Name: e.Name, Detail: e.Detail}
	if e.Member != (ID{}) {
		line.Member = hex.EncodeToString(e.Member[:])
	}
	b, _ := json.Marshal(line) // strings and numbers always have a JSON form
	return append(b, '\n')
}

// Log returns the most recent changes of the list, about a thousand, oldest first.
func (a *Access) Log() (events []AccessEvent) {
	for _, key := range a.liveKeys(logPrefix) {
		authority, ok := ownerIn(key[strings.LastIndexByte(key, '.')+1:], "")
		for text := range bytes.Lines(a.entries[key].Entry.Value) {
			var l logLine
			if ok && json.Unmarshal(text, &l) == nil {
				member, _ := ownerIn(l.Member, "")
				events = append(events, AccessEvent{l.Time, authority, l.Actor, l.Action, member, l.Name, l.Detail})
			}
		}
	}
	slices.SortStableFunc(events, func(x, y AccessEvent) int { return cmp.Compare(x.Time, y.Time) })
	return events
}

// AppendLog returns the mutations by which an authority that runs in generation g adds its events to the log, and drops the
// oldest segments.
func (a *Access) AppendLog(g Generation, events []AccessEvent) (edit []Mutation) {
	segments := map[string][]byte{}
	for _, key := range a.liveKeys(logPrefix) {
		segments[key] = slices.Clip(a.entries[key].Entry.Value)
	}
	for i := range events {
		key := segmentFor(&events[i], g, segments)
		segments[key] = append(segments[key], events[i].encode()...)
	}
	size := 0
	for i, key := range slices.Backward(slices.Sorted(maps.Keys(segments))) {
		size += len(segments[key])
		switch old := a.entries[key]; {
		case size > maxLogBytes || len(segments)-i > maxLogSegments:
			edit = append(edit, a.dropLive(key)...)
		case !old.Live() || len(old.Entry.Value) != len(segments[key]):
			edit = append(edit, a.put(key, segments[key]))
		}
	}
	return edit
}

// segmentFor returns the key of the newest segment, if e can be appended to it, and otherwise a key that sorts after it.
func segmentFor(e *AccessEvent, g Generation, segments map[string][]byte) string {
	writer := fmt.Sprintf(".%016x.%x", uint64(g), e.Authority[:])
	newest := ""
	for key := range segments {
		newest = max(newest, key)
	}
	if strings.HasSuffix(newest, writer) && len(segments[newest]) < logSegmentBytes {
		return newest
	}
	digits, _, _ := strings.Cut(strings.TrimPrefix(newest, logPrefix), ".")
	began, _ := strconv.ParseUint(digits, 16, 64) // 0 if there is none
	return fmt.Sprintf("%s%016x%s", logPrefix, max(e.Time, began+1), writer)
}
