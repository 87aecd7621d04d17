package reconcile

import (
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// TestWalk compares walks with an independent implementation of the package comment, and their density with 1/(1+i/2).
func TestWalk(t *testing.T) {
	w, check := walkOf(0x0123456789abcdef)
	require.Equal(t, uint32(0x157a3807), check)
	var cells []int64
	for ; w.cell < 1000; w.next() {
		cells = append(cells, w.cell)
	}
	require.Equal(t, []int64{0, 1, 5, 7, 121, 429, 505, 691, 700}, cells)

	total, seeds := uint64(0), walk{state: 42}
	for range 2000 {
		w, check := walkOf(seeds.random())
		all := uint64(check)
		for ; w.cell < MaxCells; w.next() {
			all += uint64(w.cell)
		}
		total = total*31 + all
	}
	require.Equal(t, uint64(0x063785207c74dab3), total, "2,000 walks to the end")

	const items = 20000
	var hits [600]float64
	for range items {
		for w, _ := walkOf(seeds.random()); w.cell < int64(len(hits)); w.next() {
			hits[w.cell]++
		}
	}
	for _, span := range [][2]int{{0, 1}, {1, 2}, {2, 3}, {3, 5}, {5, 10}, {10, 30}, {30, 100}, {100, 600}} {
		got, want := 0.0, 0.0
		for i := span[0]; i < span[1]; i++ {
			got += hits[i]
			want += items / (1 + float64(i)/2)
		}
		require.InEpsilon(t, want, got, 0.05, "cells %d..%d", span[0], span[1]-1)
	}
}

// The golden cells come from an independent implementation of the package comment. They must never change.
func TestGoldenCells(t *testing.T) {
	var key Key
	for i := range key {
		key[i] = byte(i)
	}
	set := NewItems(testRand())
	for n := range 20 {
		set.Put(itemOf(n+1, wire.Version(100*(n+1))))
	}
	k := set.Link(key, MinPrefix)
	require.Equal(t, uint64(0x946b0e390d96e6b), k.Fingerprint())
	require.Equal(t, []uint64{0x87bb650265641, 0xb8b0a6a890911}, k.Hashes()[:2])
	cells, err := k.View(20, 20).Cells(32)
	require.NoError(t, err)
	for i, want := range []string{
		"9caafc2e9b9d47cf3f988414",
		"7a95e28a70d88870eb830e0b",
		"b662f1a020616516fcbc4807",
		"e1b87c8c2c3b61a07122920b",
		"f5d6d228c8df4414dbc11408",
		"199a7635dc54a1e0b2b64b07",
		"e8947381f8f2b23e55134905",
		"e1b4a005786b1c908b5d7305",
		"5420b0ea2a891d77e88b1d03",
		"457a59033aa983770d1b7602",
		"a926dc48da9aa1bc78a9c407",
		"ce7a24cdb55fd2b9716b5304",
		"4be51bcf2af5830a23ae3d02",
		"000000000000000000000000",
		"8c5eb5e60f123b5111c46a02",
		"66206baf1dc79da5f55c2a02",
		"a82884109c8c71adbd473101",
		"078c2e1c47663b108ddfc303",
		"0ea68a5f2d152b8c172c2e02",
		"22d80f974a1e0d9b63c0ac02",
		"71d9c01a0bf469467ef11401",
		"3112c65eabaeaf453aa12201",
		"087bb6502656414c8c227b01",
		"000000000000000000000000",
		"7af7dd91815b2c4f190f1f01",
		"d6f5952dd798c95333763d03",
		"000000000000000000000000",
		"1c293b2bd1a7e61bda686e03",
		"a0533240bada30e131654a02",
		"6b47f413306dbebd9e0f2502",
		"745157ceac4e07c30e233101",
		"000000000000000000000000",
	} {
		require.Equal(t, want, hex.EncodeToString(EncodeCells(cells[i:i+1])), "cell %d", i)
	}
}

func TestDecodingRejectsMalformedCellsAndHashes(t *testing.T) {
	for n, want := range map[int]error{
		0: wire.ErrMalformed, 11: wire.ErrMalformed, 12: nil, 13: wire.ErrMalformed, 12 * MaxBlock: nil,
		12*MaxBlock + 1: wire.ErrMalformed, 12 * (MaxBlock + 1): wire.ErrTooLarge,
	} {
		_, err := DecodeCells(make([]byte, n))
		require.ErrorIs(t, err, want, "%d bytes", n)
	}
	full := make([]uint64, MaxHashes)
	for i := range full {
		full[i] = uint64(i)
	}
	for name, c := range map[string]struct {
		b    []byte
		want error
	}{
		"none":     {nil, nil},
		"part":     {make([]byte, 6), wire.ErrMalformed},
		"repeat":   {EncodeHashes([]uint64{1, 1}), wire.ErrMalformed},
		"order":    {EncodeHashes([]uint64{2, 1}), wire.ErrMalformed},
		"most":     {EncodeHashes(full), nil},
		"too many": {EncodeHashes(append(full, 1<<40)), wire.ErrTooLarge},
	} {
		got, err := DecodeHashes(c.b)
		require.ErrorIs(t, err, c.want, name)
		require.True(t, err != nil || slices.Equal(c.b, EncodeHashes(got)), name)
	}
	require.Less(t, CellBytes*MaxBlock+1024, wire.MaxFrame)
	require.Less(t, hashBytes*MaxHashes+1024, wire.MaxFrame)
}

func FuzzDecodeCells(f *testing.F) {
	f.Add([]byte{})
	f.Add(EncodeCells(cellsOf(3, 1, 2)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if cells, err := DecodeCells(b); err == nil {
			require.Equal(t, b, EncodeCells(cells))
		}
	})
}

func FuzzDecodeHashes(f *testing.F) {
	f.Add([]byte{})
	f.Add(EncodeHashes([]uint64{1, 2}))
	f.Fuzz(func(t *testing.T, b []byte) {
		if hashes, err := DecodeHashes(b); err == nil {
			require.True(t, slices.Equal(b, EncodeHashes(hashes)))
		}
	})
}

// FuzzDecoder decodes forged cells against those of a real set. The script places items in cells, so that the fuzzer
// gets past the checksums. A decoded result must account for every cell.
func FuzzDecoder(f *testing.F) {
	f.Add(uint64(3), []byte{128, 1, 128, 2, 128, 9})
	f.Add(uint64(0), []byte{0, 1, 1, 1, 64, 1, 3, 1, 4, 1})
	f.Fuzz(func(t *testing.T, most uint64, script []byte) {
		ours, theirs := cellsOf(64, 1, 2, 3, 4), make([]Cell, 64)
		for ; len(script) > 1; script = script[2:] {
			hash := uint64(script[1] % 16)
			switch at := script[0]; {
			case at >= 128:
				sum(theirs, 0, hash, 1)
			case at >= 64:
				theirs[at-64].add(hash, checkOf(hash), 255)
			default:
				theirs[at].add(hash, checkOf(hash), 1)
			}
		}
		d := NewDecoder(4, most)
		for _, to := range []int{8, 32, 64} {
			from := len(d.cells)
			require.NoError(t, d.Add(ours[from:to], theirs[from:to]))
			require.LessOrEqual(t, len(d.found), len(d.cells))
			if d.Done() || d.lost {
				break
			}
			if step := d.Next(); step.Ask == AskCells {
				require.Positive(t, step.Cells)
				require.LessOrEqual(t, to+step.Cells, limit(4, most))
			}
		}
		if !d.Done() {
			require.Empty(t, slices.Concat(d.Ours(), d.Theirs()))
			return
		}
		all := slices.Concat(d.Ours(), d.Theirs())
		slices.Sort(all)
		require.Len(t, slices.Compact(all), len(d.found), "each once")
		n := len(d.cells)
		left := cellsOf(n, d.Ours()...)
		for _, hash := range d.Theirs() {
			sum(left, 0, hash, 255)
		}
		for i := range left {
			left[i] = Cell{left[i].Xor ^ theirs[i].Xor, left[i].Check ^ theirs[i].Check, left[i].Count + theirs[i].Count}
		}
		require.Equal(t, ours[:n], left)
	})
}

func TestProtocolDocumentCellsMatchTheCode(t *testing.T) {
	page, err := os.ReadFile("../../PROTOCOL.md")
	require.NoError(t, err)
	cells := make([]Cell, 16)
	sum(cells, 0, 1, 1)
	var in []string
	for i, c := range cells {
		if c != (Cell{}) {
			in = append(in, strconv.Itoa(i))
		}
	}
	require.Contains(t, string(page), fmt.Sprintf("check %08x; it is in cells %s, ..", checkOf(1), strings.Join(in, ", ")))
	require.Contains(t, string(page), "each of them                        "+hex.EncodeToString(EncodeCells(cells[:1])))
}
