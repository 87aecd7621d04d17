// This program generates the assembly of package sha256d. It is a module of its own, so that users of p2pnode do not depend on avo.
// Run it with go generate in the parent directory.
//
// Each generated function tries consecutive nonces and returns how many it ruled out before the first candidate. See plan and filter in
// the parent package for the arguments.
package main

import (
	"math"
	"math/big"
	"slices"

	"github.com/mmcloughlin/avo/build"
	"github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const signature = "func(mid, start *[8]uint32, words *[4]uint32, top, first, count uint32) uint32"

// lastRound is the round of the second hash, counted from 0, that produces the last word of the hash. Later rounds only move it.
const lastRound = 60

// The round constants and the initial hash value, as FIPS 180-4 defines them in sections 4.2.2 and 5.3.3.
var (
	roundConstants = fractions(64, math.Cbrt)
	initialHash    = fractions(8, math.Sqrt)
)

// The padding of each block: the message words from the end of the data to word 15.
var (
	headerPadding = []uint32{0: 1 << 31, 11: 80 * 8} // words 4 to 15 of the header's second block
	hashPadding   = []uint32{0: 1 << 31, 7: 32 * 8}  // words 8 to 15 of the second hash's block
)

func main() {
	build.ConstraintExpr("!purego")
	generateSHA()
	generateAVX2()
	generateAVX512()
	build.Generate()
}

// fractions returns the first 32 bits of the fractional parts of the roots of the first n primes.
func fractions(n int, root func(float64) float64) []uint32 {
	var words []uint32
	for p := int64(2); len(words) < n; p++ {
		if big.NewInt(p).ProbablyPrime(0) {
			_, fraction := math.Modf(root(float64(p)))
			words = append(words, uint32(fraction*(1<<32)))
		}
	}
	return words
}

// arguments are the arguments of a generated function, in registers.
type arguments struct {
	mid, start, words operand.Mem
	top, first, count reg.Register
}

// function begins a function and loads its arguments. The function is not NOSPLIT, so that its stack check is a preemption point.
func function(name, doc string) arguments {
	build.TEXT(name, 0, signature)
	build.Doc(name + " " + doc)
	build.Pragma("noescape")
	pointer := func(name string) operand.Mem { return operand.Mem{Base: build.Load(build.Param(name), build.GP64())} }
	word := func(name string) reg.Register { return build.Load(build.Param(name), build.GP32()) }
	return arguments{pointer("mid"), pointer("start"), pointer("words"), word("top"), word("first"), word("count")}
}

// scratch hands out stack memory that is aligned, so that no vector crosses a cache line.
type scratch struct {
	next operand.Mem
	left int
}

func newScratch(size int) *scratch {
	const align = 32
	base := build.GP64()
	build.LEAQ(build.AllocLocal(size+align).Offset(align-1), base)
	build.ANDQ(operand.I8(-align), base)
	return &scratch{operand.Mem{Base: base}, size}
}

// take returns the next size bytes.
func (s *scratch) take(size int) operand.Mem {
	if s.left -= size; s.left < 0 {
		panic("scratch memory is too small")
	}
	m := s.next
	s.next = m.Offset(size)
	return m
}

// constants is a read-only table of words. It must be created before the function that uses it begins.
type constants struct {
	base  operand.Mem
	words []uint32
}

func newConstants(name string) *constants {
	return &constants{base: build.GLOBL(name, build.RODATA|build.NOPTR)}
}

// vector returns the address of the first four words.
func (c *constants) vector(words ...uint32) operand.Mem { return c.find(words[:4]) }

// word returns the address of one word.
func (c *constants) word(value uint32) operand.Mem { return c.find([]uint32{value}) }

// find returns the address of words, and appends them to the table if they are new.
func (c *constants) find(words []uint32) operand.Mem {
	for i := 0; i+len(words) <= len(c.words); i += len(words) {
		if slices.Equal(c.words[i:i+len(words)], words) {
			return c.base.Offset(4 * i)
		}
	}
	at := c.base.Offset(4 * len(c.words))
	for _, w := range words {
		build.DATA(4*len(c.words), operand.U32(w))
		c.words = append(c.words, w)
	}
	return at
}
