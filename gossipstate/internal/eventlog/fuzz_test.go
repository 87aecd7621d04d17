package eventlog

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// drain checks that a subscriber moves only forward, and reaches the end of every author once the time to wait for causes is over.
func drain(t *testing.T, logs *Logs) {
	reader := NewSequencer(logs, Cursor{})
	var cursor Cursor
	events := 0
	for _, now := range []time.Time{epoch, epoch.Add(CauseTimeout)} {
		deliveries, _ := reader.Next(now, 1<<20)
		for _, d := range deliveries {
			require.True(t, cursor.Position(d.At.Author).before(d.At.Position))
			if d.Event != nil {
				events++
				require.NoError(t, d.Event.Check())
				for _, cause := range d.Event.Causes {
					met := !cursor.Position(cause.Author).before(cause.Position)
					require.True(t, met || now.After(epoch) && slices.Contains(d.Event.Missing, cause), "delivered without %v", cause)
				}
			}
			cursor = cursor.Advance(d.At)
		}
	}
	require.Equal(t, logs.Retained(Cursor{}), events)
	for author := range logs.authors {
		require.Equal(t, logs.Last(author), reader.Cursor().Position(author))
	}
}

func FuzzSegments(f *testing.F) {
	for _, v := range valueVectors() {
		f.Add(v.value.Data, value(1, after(1), record()).Data, after(2).encode())
	}
	f.Fuzz(func(t *testing.T, first, second, head []byte) {
		logs, values := NewLogs(), []Value{{keyOf(0), first}, {keyOf(1), second}, {Prefix, head}}
		logs.Update(author(a), values, epoch)
		drain(t, logs)

		// The same bytes may be what an author finds in its own keys.
		commit := NewWriter(time.Hour).Append(values, 1, []Message{{Name: "m"}}, nil, epoch)
		require.Len(t, commit.Positions, 1)
		require.True(t, logs.Last(author(a)).before(commit.Positions[0]))
	})
}

// FuzzCauses reads each three bytes as an event with two arbitrary causes, which may be invented or form cycles.
func FuzzCauses(f *testing.F) {
	f.Add([]byte{0, 1, 0, 1, 0, 0})
	f.Add([]byte{0, 1, 2, 1, 2, 3, 2, 0, 3, 3, 4, 200, 0, 9, 10})
	f.Fuzz(func(t *testing.T, data []byte) {
		const authors = 4
		var values [authors][]Value
		for data = data[:min(len(data), 3*maxSegments)]; len(data) >= 3; data = data[3:] {
			var causes Cursor
			for _, x := range data[1:3] {
				causes = causes.Advance(at(int(x%authors), gossipstate.Generation(1+x/128), uint64(1+x%128/authors)))
			}
			who := data[0] % authors
			values[who] = append(values[who], value(len(values[who]), after(uint64(len(values[who]))), record(causes.ids...)))
		}
		logs := NewLogs()
		for who := range values {
			require.Zero(t, logs.Update(author(who), values[who], epoch))
		}
		drain(t, logs)
	})
}

func FuzzCursor(f *testing.F) {
	text, _ := Cursor{}.Advance(at(a, 1, 0), at(b, 2, 3)).MarshalText()
	f.Add(text)
	f.Add([]byte("AQ"))
	f.Add([]byte{cursorFormat, 0})
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, decode := range []func(*Cursor, []byte) error{(*Cursor).UnmarshalText, (*Cursor).UnmarshalBinary} {
			var first, second Cursor
			if err := decode(&first, data); err != nil {
				require.ErrorIs(t, err, errBadCursor)
				continue
			}
			text, err := first.MarshalText()
			require.NoError(t, err)
			require.NoError(t, second.UnmarshalText(text))
			require.True(t, first.Equal(second))
		}
	})
}
