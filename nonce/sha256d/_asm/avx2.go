package main

import (
	"math/bits"

	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

const lanes = 8 // nonces in a register

// word is a word of the message schedule: a constant, or one value for each lane in memory.
type word struct {
	known bool
	value uint32
	at    Mem
}

// sigma is one of the four functions of SHA-256 that combine rotations to the right. In those of the schedule, the last is a shift.
type sigma struct {
	by    [3]int
	shift bool
}

var (
	scheduleSigma0 = sigma{[3]int{7, 18, 3}, true}
	scheduleSigma1 = sigma{[3]int{17, 19, 10}, true}
	roundSigma0    = sigma{[3]int{2, 13, 22}, false}
	roundSigma1    = sigma{[3]int{6, 11, 25}, false}
)

type avx2Generator struct {
	constants *constants
	state     [8]reg.VecVirtual // A to H
	bc        reg.VecVirtual    // B xor C, which is A xor B of the round before
	words     [64]word
	ring      [16]Mem // the memory of the words that depend on the nonce
}

func generateAVX2() {
	g := avx2Generator{constants: newConstants("avx2Constants")}
	args := function("filterAVX2", "is a filter that hashes eight nonces at once, one in each lane of the AVX2 registers.")
	memory := newScratch(32 * (len(g.ring) + 3))
	for i := range g.ring {
		g.ring[i] = memory.take(32)
	}
	top, nonces, swap := memory.take(32), memory.take(32), memory.take(32)
	VMOVDQA(broadcastRegister(args.top), top)
	t := g.pair([]uint32{0, 1, 2, 3}, []uint32{4, 5, 6, 7})
	VPADDD(broadcastRegister(args.first), t, t)
	VMOVDQA(t, nonces)
	reversed := []uint32{0x00010203, 0x04050607, 0x08090a0b, 0x0c0d0e0f}
	VMOVDQA(g.pair(reversed, reversed), swap)
	tried, mask := GP32(), GP32()
	XORL(tried, tried)

	Label("batch")
	nonce := YMM()
	VMOVDQA(nonces, nonce)
	t = g.broadcast(lanes)
	VPADDD(nonce, t, t)
	VMOVDQA(t, nonces)
	VPSHUFB(swap, nonce, nonce)
	g.firstHash(args, nonce)
	g.secondHash(args.mid)

	Comment("Compare the last word of each hash, which is E after round 60, with the target")
	last, t := g.state[4], YMM()
	VPADDD(g.broadcast(initialHash[7]), last, last)
	VPSHUFB(swap, last, last)
	VPMINUD(top, last, t)
	VPCMPEQD(last, t, t)
	VMOVMSKPS(t, mask)
	TESTL(mask, mask)
	JNE(LabelRef("candidate"))
	ADDL(U8(lanes), tried)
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
func (g *avx2Generator) firstHash(args arguments, nonce reg.VecVirtual) {
	Comment("First hash: add the nonces to A and E after round 3, and to words 18 and 19")
	g.pad(headerPadding)
	for i := range 4 {
		w := broadcastMemory(args.words.Offset(4 * i))
		switch i {
		case 2:
			VPADDD(scheduleSigma0.of(nonce), w, w)
		case 3:
			VPADDD(nonce, w, w)
		}
		g.keep(16+i, w)
	}
	for i := range g.state {
		g.state[i] = broadcastMemory(args.start.Offset(4 * i))
	}
	VPADDD(nonce, g.state[0], g.state[0])
	VPADDD(nonce, g.state[4], g.state[4])
	g.rounds(4, 63, 20)
}

// secondHash runs rounds 0 to 60 on the first hash.
func (g *avx2Generator) secondHash(mid Mem) {
	Comment("Second hash: the first hash becomes words 0 to 7")
	g.pad(hashPadding)
	for i, s := range g.state {
		VPADDD(broadcastMemory(mid.Offset(4*i)), s, s)
		g.keep(i, s)
		g.state[i] = g.broadcast(initialHash[i])
	}
	g.rounds(0, lastRound, 16)
}

// pad sets the words that end the block.
func (g *avx2Generator) pad(padding []uint32) {
	for i, value := range padding {
		g.words[16-len(padding)+i] = word{known: true, value: value}
	}
}

// rounds runs the rounds first to last. The words before scheduled are already set.
func (g *avx2Generator) rounds(first, last, scheduled int) {
	g.bc = YMM()
	VPXOR(g.state[1], g.state[2], g.bc)
	for i := first; i <= last; i++ {
		Commentf("Round %d", i)
		if i >= scheduled {
			g.schedule(i)
		}
		g.round(i)
	}
}

// schedule computes word i. Terms that are constants are added here and not at run time.
func (g *avx2Generator) schedule(i int) {
	var constant uint32
	var sum reg.VecVirtual
	for _, term := range []struct {
		word  word
		sigma *sigma
	}{{g.words[i-2], &scheduleSigma1}, {g.words[i-15], &scheduleSigma0}, {g.words[i-7], nil}, {g.words[i-16], nil}} {
		switch {
		case term.word.known && term.sigma != nil:
			constant += term.sigma.ofConstant(term.word.value)
		case term.word.known:
			constant += term.word.value
		case sum != nil && term.sigma == nil:
			VPADDD(term.word.at, sum, sum)
		default:
			t := YMM()
			VMOVDQA(term.word.at, t)
			if term.sigma != nil {
				t = term.sigma.of(t)
			}
			if sum != nil {
				VPADDD(sum, t, t)
			}
			sum = t
		}
	}
	if constant != 0 {
		VPADDD(g.broadcast(constant), sum, sum)
	}
	g.keep(i, sum)
}

func (g *avx2Generator) keep(i int, value reg.VecVirtual) {
	g.words[i] = word{at: g.ring[i%len(g.ring)]}
	VMOVDQA(value, g.words[i].at)
}

func (g *avx2Generator) round(i int) {
	s := g.state
	a, b, d, e, f, h := s[0], s[1], s[3], s[4], s[5], s[7]
	w := g.words[i]
	VPADDD(g.broadcast(roundConstants[i]+w.value), h, h)
	if !w.known {
		VPADDD(w.at, h, h)
	}
	choice := YMM()
	VPXOR(f, s[6], choice)
	VPAND(e, choice, choice)
	VPXOR(s[6], choice, choice)
	VPADDD(choice, h, h)
	VPADDD(roundSigma1.of(e), h, h)
	VPADDD(h, d, d)

	ab, votes := YMM(), g.bc
	VPXOR(a, b, ab)
	VPAND(ab, votes, votes)
	VPXOR(b, votes, votes)
	VPADDD(votes, h, h)
	VPADDD(roundSigma0.of(a), h, h)
	g.state, g.bc = [8]reg.VecVirtual{h, a, b, s[2], d, e, f, s[6]}, ab
}

// of returns a new register with the function of x. AVX2 has no rotation, so each takes two shifts.
func (s sigma) of(x reg.VecVirtual) reg.VecVirtual {
	result, t := YMM(), YMM()
	for i, by := range s.by {
		if i == 0 {
			VPSRLD(U8(by), x, result)
		} else {
			VPSRLD(U8(by), x, t)
			VPXOR(t, result, result)
		}
		if i < 2 || !s.shift {
			VPSLLD(U8(32-by), x, t)
			VPXOR(t, result, result)
		}
	}
	return result
}

// ofConstant is the same function at the time of generation, for those of the schedule.
func (s sigma) ofConstant(x uint32) uint32 {
	return bits.RotateLeft32(x, -s.by[0]) ^ bits.RotateLeft32(x, -s.by[1]) ^ x>>s.by[2]
}

// pair returns a new register with the words of low and high.
func (g *avx2Generator) pair(low, high []uint32) reg.VecVirtual {
	y := YMM()
	VBROADCASTI128(g.constants.vector(low...), y)
	VINSERTI128(U8(1), g.constants.vector(high...), y, y)
	return y
}

func (g *avx2Generator) broadcast(value uint32) reg.VecVirtual {
	return broadcastMemory(g.constants.word(value))
}

func broadcastMemory(m Mem) reg.VecVirtual {
	y := YMM()
	VPBROADCASTD(m, y)
	return y
}

func broadcastRegister(r reg.Register) reg.VecVirtual {
	y := YMM()
	VMOVD(r, y.AsX())
	VPBROADCASTD(y.AsX(), y)
	return y
}
