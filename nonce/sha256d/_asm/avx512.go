package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const wideLanes = 16 // nonces in an AVX-512 register

// Truth tables for VPTERNLOGD, whose destination is the most significant input.
const (
	xor3     = U8(0x96)
	choose   = U8(0xca) // the second input where the destination has a 1, and otherwise the third
	majority = U8(0xe8)
)

// wideWord is a word of the message schedule: a register, or a constant if that is nil.
type wideWord struct {
	register reg.VecVirtual
	value    uint32
}

// avx512Generator follows avx2Generator, but keeps the whole message schedule in the 32 registers, and has instructions for a
// rotation and for any function of three inputs.
type avx512Generator struct {
	constants *constants
	state     [8]reg.VecVirtual // A to H
	words     [64]wideWord
}

func generateAVX512() {
	g := avx512Generator{constants: newConstants("avx512Constants")}
	args := function("filterAVX512", "is a filter that hashes sixteen nonces at once. It needs AVX-512 F and BW.")
	top, nonces, swap := ZMM(), ZMM(), ZMM()
	VPBROADCASTD(args.top, top)
	VPBROADCASTD(args.first, nonces)
	VPADDD(g.constants.find([]uint32{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}), nonces, nonces)
	VBROADCASTI32X4(g.constants.vector(0x00010203, 0x04050607, 0x08090a0b, 0x0c0d0e0f), swap)
	tried, mask := GP32(), GP32()
	XORL(tried, tried)

	Label("batch")
	nonce := ZMM()
	VPSHUFB(swap, nonces, nonce)
	g.addConstant(wideLanes, nonces)
	g.firstHash(args, nonce)
	g.secondHash(args.mid)

	Comment("Compare the last word of each hash, which is E after round 60, with the target")
	const lessOrEqual = U8(2)
	last, candidates := g.state[4], K()
	g.addConstant(initialHash[7], last)
	VPSHUFB(swap, last, last)
	VPCMPUD(lessOrEqual, top, last, candidates)
	KMOVW(candidates, mask)
	TESTL(mask, mask)
	JNE(LabelRef("candidate"))
	ADDL(U8(wideLanes), tried)
	CMPL(tried, args.count)
	JCS(LabelRef("batch"))
	JMP(LabelRef("done"))

	Label("candidate")
	BSFL(mask, mask)
	ADDL(mask, tried)

	Label("done")
	VZEROUPPER()
	Store(tried, ReturnIndex(0))
	RET()
}

// firstHash runs rounds 4 to 63 on the header's second block.
func (g *avx512Generator) firstHash(args arguments, nonce reg.VecVirtual) {
	Comment("First hash: add the nonces to A and E after round 3, and to words 18 and 19")
	g.pad(headerPadding)
	for i := range 4 {
		w := broadcastWide(args.words.Offset(4 * i))
		switch i {
		case 2:
			VPADDD(scheduleSigma0.ofWide(nonce), w, w)
		case 3:
			VPADDD(nonce, w, w)
		}
		g.words[16+i] = wideWord{register: w}
	}
	for i := range g.state {
		g.state[i] = broadcastWide(args.start.Offset(4 * i))
	}
	VPADDD(nonce, g.state[0], g.state[0])
	VPADDD(nonce, g.state[4], g.state[4])
	g.rounds(4, 63, 20)
}

// secondHash runs rounds 0 to 60 on the first hash.
func (g *avx512Generator) secondHash(mid Mem) {
	Comment("Second hash: the first hash becomes words 0 to 7")
	g.pad(hashPadding)
	for i, s := range g.state {
		VPADDD_BCST(mid.Offset(4*i), s, s)
		g.words[i] = wideWord{register: s}
		g.state[i] = broadcastWide(g.constants.word(initialHash[i]))
	}
	g.rounds(0, lastRound, 16)
}

// pad sets the words that end the block.
func (g *avx512Generator) pad(padding []uint32) {
	for i, value := range padding {
		g.words[16-len(padding)+i] = wideWord{value: value}
	}
}

// rounds runs the rounds first to last. The words before scheduled are already set.
func (g *avx512Generator) rounds(first, last, scheduled int) {
	for i := first; i <= last; i++ {
		Commentf("Round %d", i)
		if i >= scheduled {
			g.schedule(i)
		}
		// In the last four rounds of the second hash, A no longer affects the word that is compared.
		g.round(i, last != lastRound || i <= lastRound-4)
	}
}

// schedule computes word i. Terms that are constants are added here and not at run time.
func (g *avx512Generator) schedule(i int) {
	var constant uint32
	var sum reg.VecVirtual
	for _, term := range []struct {
		word  wideWord
		sigma *sigma
	}{{g.words[i-16], nil}, {g.words[i-7], nil}, {g.words[i-15], &scheduleSigma0}, {g.words[i-2], &scheduleSigma1}} {
		x := term.word.register
		switch {
		case x == nil && term.sigma != nil:
			constant += term.sigma.ofConstant(term.word.value)
			continue
		case x == nil:
			constant += term.word.value
			continue
		case term.sigma != nil:
			x = term.sigma.ofWide(x)
		}
		if sum != nil {
			total := ZMM() // the terms may be needed again
			VPADDD(x, sum, total)
			x = total
		}
		sum = x
	}
	if constant != 0 {
		total := ZMM()
		VPADDD_BCST(g.constants.word(constant), sum, total)
		sum = total
	}
	g.words[i] = wideWord{register: sum}
}

func (g *avx512Generator) round(i int, needsA bool) {
	s := g.state
	a, d, e, h := s[0], s[3], s[4], s[7]
	w := g.words[i]
	g.addConstant(roundConstants[i]+w.value, h)
	if w.register != nil {
		VPADDD(w.register, h, h)
	}
	VPADDD(ternary(choose, e, s[5], s[6]), h, h)
	VPADDD(roundSigma1.ofWide(e), h, h)
	VPADDD(h, d, d)
	if needsA {
		VPADDD(ternary(majority, a, s[1], s[2]), h, h)
		VPADDD(roundSigma0.ofWide(a), h, h)
	}
	g.state = [8]reg.VecVirtual{h, a, s[1], s[2], d, e, s[5], s[6]}
}

func (g *avx512Generator) addConstant(value uint32, to reg.VecVirtual) {
	VPADDD_BCST(g.constants.word(value), to, to)
}

// ternary returns a new register with a function of x, y and z.
func ternary(table U8, x, y, z reg.VecVirtual) reg.VecVirtual {
	result := ZMM()
	VMOVDQA32(x, result)
	VPTERNLOGD(table, z, y, result)
	return result
}

// ofWide returns a new register with the function of x.
func (s sigma) ofWide(x reg.VecVirtual) reg.VecVirtual {
	first, second, third := ZMM(), ZMM(), ZMM()
	VPRORD(U8(s.by[0]), x, first)
	VPRORD(U8(s.by[1]), x, second)
	if s.shift {
		VPSRLD(U8(s.by[2]), x, third)
	} else {
		VPRORD(U8(s.by[2]), x, third)
	}
	VPTERNLOGD(xor3, third, second, first)
	return first
}

func broadcastWide(m Mem) reg.VecVirtual {
	z := ZMM()
	VPBROADCASTD(m, z)
	return z
}
