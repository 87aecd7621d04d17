package estimate

import (
	"encoding/hex"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/aggregate"
)

var (
	vectorGauges  = []aggregate.Gauge{{Name: "load", Value: 0.75, Expires: 1_800_000_000_000}, {Name: "rps", Estimated: true}}
	vectorMessage = Message{Round: 61, Shares: []Share{{Name: "rps", Sum: 50, Weight: 0.5, Min: -2, Max: 100}}}
)

func TestTheVectorsOfTheProtocol(t *testing.T) {
	protocol, err := os.ReadFile("../../../PROTOCOL.md")
	require.NoError(t, err)
	for _, encoded := range [][]byte{encodeEntry(vectorGauges), vectorMessage.Encode()} {
		require.True(t, slices.Contains(strings.Fields(string(protocol)), hex.EncodeToString(encoded)), "PROTOCOL.md lacks the vector %x", encoded)
	}
	gauges, err := DecodeEntry(encodeEntry(vectorGauges))
	require.NoError(t, err)
	require.Equal(t, vectorGauges, gauges)
	m, err := DecodeMessage(vectorMessage.Encode())
	require.NoError(t, err)
	require.Equal(t, vectorMessage, m)
}

func TestMalformedEntries(t *testing.T) {
	var many []aggregate.Gauge
	for i := range maxGauges + 1 {
		many = append(many, aggregate.Gauge{Name: fmt.Sprintf("g%02d", i)})
	}
	_, err := DecodeEntry(encodeEntry(many[1:]))
	require.NoError(t, err)
	for name, entry := range map[string][]byte{
		"too many":     encodeEntry(many),
		"truncated":    encodeEntry(vectorGauges)[:20],
		"unknown kind": {1, 'a', 3},
		"no name":      encodeEntry([]aggregate.Gauge{{}}),
		"bad name":     encodeEntry([]aggregate.Gauge{{Name: "\x1b[2J"}}),
		"built-in":     encodeEntry([]aggregate.Gauge{{Name: aggregate.Members}}),
		"repeated":     encodeEntry([]aggregate.Gauge{{Name: "a"}, {Name: "a"}}),
		"unsorted":     encodeEntry([]aggregate.Gauge{{Name: "b"}, {Name: "a"}}),
		"NaN":          encodeEntry([]aggregate.Gauge{{Name: "a", Value: math.NaN()}}),
		"too large":    encodeEntry([]aggregate.Gauge{{Name: "a", Value: -2 * aggregate.MaxValue}}),
	} {
		_, err := DecodeEntry(entry)
		require.ErrorIs(t, err, ErrMalformed, name)
	}
}

func TestMalformedMessages(t *testing.T) {
	var many []Share
	for i := range MaxEstimated + 1 {
		many = append(many, Share{Name: fmt.Sprintf("%064d", i), Weight: 1})
	}
	require.Len(t, Message{Shares: many[1:]}.Encode(), MaxMessage)
	for name, shares := range map[string][]Share{
		"too many":        many,
		"no weight":       {{Name: "a"}},
		"infinite weight": {{Name: "a", Weight: math.Inf(1)}},
		"NaN":             {{Name: "a", Weight: 1, Sum: math.NaN()}},
		"min above max":   {{Name: "a", Weight: 1, Min: 1}},
	} {
		_, err := DecodeMessage(Message{Shares: shares}.Encode())
		require.ErrorIs(t, err, ErrMalformed, name)
	}
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add(encodeEntry(vectorGauges))
	f.Fuzz(func(t *testing.T, b []byte) {
		gauges, err := DecodeEntry(b)
		if err != nil {
			require.ErrorIs(t, err, ErrMalformed)
			return
		}
		require.Equal(t, string(b), string(encodeEntry(gauges)))
		for _, g := range gauges {
			require.NoError(t, g.Validate())
		}
	})
}

// FuzzDecodeMessage also requires that no accepted message leads to an estimate that is not a valid value.
func FuzzDecodeMessage(f *testing.F) {
	f.Add(vectorMessage.Encode())
	f.Add(Message{Shares: []Share{{"a", aggregate.MaxValue, math.SmallestNonzeroFloat64, 0, 1}}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := DecodeMessage(b)
		if err != nil {
			require.ErrorIs(t, err, ErrMalformed)
			return
		}
		require.Equal(t, b, m.Encode())
		var p PushSum
		_ = p.Receive(start, m) // the round may be too high
		for range EpochRounds {
			p.Tick(start, nil)
		}
		for name, e := range p.estimates {
			require.NoError(t, aggregate.Gauge{Name: name, Value: e.Mean}.Validate())
		}
	})
}
