package sha256d

import (
	"slices"

	"github.com/p2pnode/p2pnode/nonce"
)

//go:generate go run -C _asm . -out ../filter_amd64.s -stubs ../filter_amd64.go -pkg sha256d

// A filter tries the nonces from first on, and returns how many come before the first candidate: a nonce whose hash has at most top in its
// most significant 32 bits. Every hit is a candidate. A filter works in batches and may try a few nonces too many, so any result of count
// or more means that there is no candidate. The other arguments are the fields of a plan.
type filter func(mid, start *[8]uint32, words *[4]uint32, top, first, count uint32) uint32

// path is one implementation of Scan.
type path struct {
	name   string
	filter filter
}

// plain is the path that runs everywhere, and the model for the others.
var plain = path{name: "go"}

// chosen is the path of every Kernel.
var chosen = choose(assemblyPaths())

// Implementation returns the name of the code with which a Kernel scans: "avx512", "sha-ni" or "avx2" for assembly that uses these
// amd64 extensions, or "go". It is chosen when the program starts, as the fastest that the CPU supports and that passes a check against plain Go.
func Implementation() string { return chosen.name }

// choose returns the first of paths that passes the self-check, or plain.
func choose(paths []path) path {
	if i := slices.IndexFunc(paths, path.agreesWithPlain); i >= 0 {
		return paths[i]
	}
	return plain
}

// agreesWithPlain reports whether p finds the same hits as plain Go among the last 101 nonces, of which about a quarter are hits.
func (p path) agreesWithPlain() bool {
	var header Header
	for i := range header {
		header[i] = byte(37*i + 1)
	}
	target, r := nonce.Target{0: 0x40}, nonce.Range{Start: nonceEnd - 101, End: nonceEnd}
	return slices.Equal(p.kernel(header, target).hits(r), plain.kernel(header, target).hits(r))
}

// hits returns all hits in r.
func (k *Kernel) hits(r nonce.Range) []nonce.Result {
	var hits []nonce.Result
	for hit, ok := k.Scan(r); ok; hit, ok = k.Scan(r) {
		hits = append(hits, hit)
		r.Start = hit.Nonce + 1
	}
	return hits
}
