package main

import (
	. "github.com/mmcloughlin/avo/build"
	. "github.com/mmcloughlin/avo/operand"
	"github.com/mmcloughlin/avo/reg"
)

// streamCount is how many nonces are hashed at once. Each SHA256RNDS2 needs the result of the one before, so a single stream leaves the
// unit idle most of the time. More than four streams do not fit into the registers.
const streamCount = 4

// stream is the hashing of one nonce. The SHA extensions work on groups of four message words, and keep the state in two registers, with
// the words F, E, B, A and H, G, D, C from the lowest lane up.
type stream struct {
	abef, cdgh reg.VecVirtual
	newest     reg.VecVirtual // the last group of the message schedule
	groups     [16]Mem        // where each group is stored
	ring       [4]Mem         // the memory of the groups that depend on the nonce
}

type shaGenerator struct {
	constants *constants
	streams   []*stream
}

func generateSHA() {
	g := shaGenerator{constants: newConstants("shaConstants")}
	args := function("filterSHA", "is a filter that interleaves four streams of the SHA extensions. It also needs AVX.")
	memory := newScratch(16 * (4 + 4*streamCount))
	for range streamCount {
		s := &stream{abef: XMM(), cdgh: XMM(), newest: XMM()}
		for i := range s.ring {
			s.ring[i] = memory.take(16)
		}
		g.streams = append(g.streams, s)
	}
	mid, start := packState(args.mid, memory), packState(args.start, memory)
	tried := GP32()
	XORL(tried, tried)

	Label("batch")
	g.firstHash(args, start, tried)
	g.secondHash(mid)
	Comment("Compare the last word of each hash, which is F after round 61, with the target")
	for _, s := range g.streams {
		word := GP32()
		VMOVD(s.cdgh, word)
		ADDL(U32(initialHash[7]), word)
		BSWAPL(word)
		CMPL(word, args.top)
		JLS(LabelRef("done"))
		INCL(tried)
	}
	CMPL(tried, args.count)
	JCS(LabelRef("batch"))

	Label("done")
	Store(tried, ReturnIndex(0))
	RET()
}

// packState copies the eight words at state into scratch memory, in the order of the SHA extensions.
func packState(state Mem, memory *scratch) [2]Mem {
	packed := [2]Mem{memory.take(16), memory.take(16)}
	efgh, t := XMM(), XMM()
	VMOVDQU(state.Offset(16), efgh)
	for i, lanes := range []U8{0x11, 0xbb} {
		VSHUFPS(lanes, state, efgh, t)
		VMOVDQA(t, packed[i])
	}
	return packed
}

// firstHash runs rounds 4 to 63 on the header's second block.
func (g *shaGenerator) firstHash(args arguments, start [2]Mem, tried reg.Register) {
	Comment("First hash: add each nonce to A and E after round 3, and to words 18 and 19")
	for i, s := range g.streams {
		word, nonce, t := GP32(), XMM(), XMM()
		LEAL(Mem{Base: as64(args.first), Index: as64(tried), Scale: 1, Disp: i}, word)
		BSWAPL(word)
		VMOVD(word, nonce)
		VPSHUFD(U8(0x11), nonce, t) // 0, n, 0, n
		VPADDD(start[0], t, s.abef)
		VMOVDQA(start[1], s.cdgh)
		VPSLLDQ(U8(12), nonce, s.newest)
		VPXOR(t, t, t)
		SHA256MSG1(t, s.newest) // 0, 0, σ0(n), n
		VPADDD(args.words, s.newest, s.newest)
		s.keep(4)
	}
	for group := 1; group < 4; group++ {
		g.paddingRounds(group, headerPadding[4*(group-1):])
	}
	g.scheduledRounds()
	Comment("Rounds 60 to 63")
	for _, s := range g.streams {
		g.rounds(s, 15, s.newest)
	}
}

// secondHash runs rounds 0 to 61 on the first hash.
func (g *shaGenerator) secondHash(mid [2]Mem) {
	Comment("Second hash: the first hash becomes words 0 to 7")
	h := initialHash
	for _, s := range g.streams {
		abcd := XMM()
		VPADDD(mid[0], s.abef, s.abef)
		VPADDD(mid[1], s.cdgh, s.cdgh)
		VSHUFPS(U8(0xbb), s.cdgh, s.abef, abcd)
		VSHUFPS(U8(0x11), s.cdgh, s.abef, s.newest)
		s.groups[0] = s.ring[0]
		VMOVDQA(abcd, s.groups[0])
		s.keep(1)
		VMOVDQU(g.constants.vector(h[5], h[4], h[1], h[0]), s.abef)
		VMOVDQU(g.constants.vector(h[7], h[6], h[3], h[2]), s.cdgh)
		g.rounds(s, 0, abcd)
	}
	for _, s := range g.streams {
		g.rounds(s, 1, s.newest)
		VMOVDQU(g.constants.vector(hashPadding[4:]...), s.newest)
	}
	for group := 2; group < 4; group++ {
		g.paddingRounds(group, hashPadding[4*(group-2):])
	}
	for _, s := range g.streams {
		s.schedule(4)
	}
	g.scheduledRounds()
	Comment("Rounds 60 and 61")
	for _, s := range g.streams {
		VPADDD(g.constants.vector(roundConstants[lastRound:]...), s.newest, reg.X0)
		SHA256RNDS2(reg.X0, s.abef, s.cdgh)
	}
}

// scheduledRounds runs rounds 16 to 59. Each stream computes its next group right after its rounds, so that the group is ready when the
// other streams have had their turn.
func (g *shaGenerator) scheduledRounds() {
	for group := 4; group < 15; group++ {
		Commentf("Rounds %d to %d", 4*group, 4*group+3)
		for _, s := range g.streams {
			g.rounds(s, group, s.newest)
			s.schedule(group + 1)
		}
	}
}

// rounds runs the four rounds of a group, whose message words are in words.
func (g *shaGenerator) rounds(s *stream, group int, words reg.Register) {
	VPADDD(g.constants.vector(roundConstants[4*group:]...), words, reg.X0)
	SHA256RNDS2(reg.X0, s.abef, s.cdgh)
	VPSHUFD(U8(0x0e), reg.X0, reg.X0)
	SHA256RNDS2(reg.X0, s.cdgh, s.abef)
}

// paddingRounds runs the four rounds of a group that is the same for all nonces, on all streams.
func (g *shaGenerator) paddingRounds(group int, words []uint32) {
	Commentf("Rounds %d to %d, on padding", 4*group, 4*group+3)
	sums := make([]uint32, 4)
	for i := range sums {
		sums[i] = words[i] + roundConstants[4*group+i]
	}
	VMOVQ(g.constants.vector(sums...), reg.X0)
	for _, s := range g.streams {
		s.groups[group] = g.constants.vector(words...)
		SHA256RNDS2(reg.X0, s.abef, s.cdgh)
	}
	VMOVQ(g.constants.vector(sums...).Offset(8), reg.X0)
	for _, s := range g.streams {
		SHA256RNDS2(reg.X0, s.cdgh, s.abef)
	}
}

// schedule computes a group of the message schedule from the four before it.
func (s *stream) schedule(group int) {
	next, t := XMM(), XMM()
	VMOVDQU(s.groups[group-4], next)
	VMOVDQU(s.groups[group-3], t)
	SHA256MSG1(t, next)
	VPALIGNR(U8(4), s.groups[group-2], s.newest, t)
	VPADDD(t, next, next)
	SHA256MSG2(s.newest, next)
	s.newest = next
	if group < 14 {
		s.keep(group)
	}
}

// keep stores the newest group for the schedule of later ones.
func (s *stream) keep(group int) {
	s.groups[group] = s.ring[group%len(s.ring)]
	VMOVDQA(s.newest, s.groups[group])
}

func as64(r reg.Register) reg.Register { return r.(reg.GP).As64() }
