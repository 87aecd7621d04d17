package apiclient

import (
	"strings"
	"testing"
)

func TestStateWatchReportsEachChangeOnce(t *testing.T) {
	since := uint64(5)
	// A step is "connect", "gap", "synced", "del KEY" or "put KEY VALUE [OWNER]".
	for name, c := range map[string]struct {
		options     StateOptions
		steps, want string
	}{
		"the first snapshot is not reported": {
			StateOptions{}, "connect, put a 1, synced, put b 1", "put b"},
		"a restart reports only the differences": {
			StateOptions{}, "connect, put a 1, put b 1, put c 1, synced, connect, gap, put a 1, put b 2, put d 1, synced", "put b, put d, del c"},
		"a resumed stream has no snapshot": {
			StateOptions{}, "connect, put a 1, synced, connect, synced, put b 1", "put b"},
		"an interrupted first snapshot stays unreported": {
			StateOptions{}, "connect, put a 1, connect, put b 1, synced, put c 1", "put c"},
		"an interrupted initial snapshot continues": {
			StateOptions{Initial: true}, "connect, put a 1, connect, put a 1, put b 1, synced", "put a, put b"},
		"an overflow is followed by all keys, also across a restart": {
			StateOptions{}, "connect, put a 1, put b 1, synced, gap, put a 1, connect, put a 1, put b 1, synced", "gap, put a, put b"},
		"without a snapshot, a restart is a gap": {
			StateOptions{Since: &since}, "connect, synced, put a 1, connect, gap, put a 1, put b 1, synced", "put a, gap, put a, put b"},
		"an overflow does not hide a deletion": {
			StateOptions{}, "connect, put a 1, put b 1, synced, gap, put b 1, synced", "gap, put b, del a"},
		"with SkipUnchanged, an overflow reports only the differences": {
			StateOptions{SkipUnchanged: true}, "connect, put a 1, put b 1, synced, lost a, gap, put a 1, put b 2, synced", "put b"},
		"an exact watch ignores longer keys": {
			StateOptions{Prefix: "a", Exact: true}, "connect, put ab 1, synced, put ac 1, put a 1, connect, gap, synced", "put a, del a"},
		"a deletion is not repeated": {
			StateOptions{}, "connect, put a 1, synced, del a, connect, gap, synced", "del a"},
		"owned keys are told apart by owner, and shared ones are not": {
			StateOptions{}, "connect, put ~/a 1 x, put ~/a 1 y, put b 1 x, synced, connect, gap, put ~/a 1 x, put b 1 y, synced", "del ~/a"},
	} {
		t.Run(name, func(t *testing.T) {
			f := NewStateWatch("", c.options, true)
			var got []string
			var inSnapshot bool
			for i, step := range strings.Split(c.steps, ", ") {
				words := append(strings.Fields(step), "", "", "")
				if words[0] == "connect" {
					f.Open(t.Context(), &Conn{})
					inSnapshot = f.since == nil
					continue
				}
				e := Event{Name: words[0]}
				if inSnapshot = e.Name == "gap" || (inSnapshot && e.Name != "synced"); !inSnapshot {
					e.ID = uint64(i)
				}
				deleted, report := f.Take(e, Entry{Key: words[1], Value: []byte(words[2]), Owner: words[3]})
				for _, d := range deleted {
					got = append(got, "del "+d.Key)
				}
				if report && e.Name != "synced" {
					got = append(got, strings.TrimSpace(e.Name+" "+words[1]))
				}
			}
			if got := strings.Join(got, ", "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
