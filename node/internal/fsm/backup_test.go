package fsm

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
)

func vectorPart() *Part {
	record := Record{gossipstate.ID(bytes.Repeat([]byte{1}, 32)), time.UnixMilli(1_800_000_000_000), "e", []byte("hi")}
	return &Part{Summary{Group: Group{0: 0xaa, 15: 0xbb}, Token: 7, Last: 1}, Segment{Records: []Record{record}}}
}

func TestLoadMatchesProtocolVector(t *testing.T) {
	spec, err := os.ReadFile("../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	vector := hex.EncodeToString(vectorPart().Encode())
	require.True(t, strings.Contains(strings.Join(strings.Fields(string(spec)), ""), "load"+vector), vector)
}

// Any two loads leave a state that survives a snapshot.
func FuzzLoad(f *testing.F) {
	p := vectorPart()
	p.Of.Last, p.Of.ids = 2, []rememberedID{{idHash{1}, 2}}
	first := p.Encode()
	p.Segment.After = 1
	f.Add(first, p.Encode())
	f.Add(p.Encode(), p.Encode())
	f.Add(first, vectorPart().Encode())
	f.Fuzz(func(t *testing.T, a, b []byte) {
		s := New()
		for i, request := range [][]byte{a, b} {
			s.Apply(uint64(i+1), Entry(gossipstate.ID{1}, time.Time{}, request))
			restored, err := Restore(s.Snapshot())
			require.NoError(t, err)
			require.Equal(t, s.Summary(Group{}), restored.Summary(Group{}))
		}
	})
}
