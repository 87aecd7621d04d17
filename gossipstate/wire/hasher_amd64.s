//go:build !purego

// SHA-256 (FIPS 180-4, 6.2.2) of one message, and of two whose rounds take turns.
// Source: Gulley et al., "Intel SHA Extensions", 2013.
//
// A lane has two registers for its working variables, abef and cdgh, and four for the last sixteen words of its message schedule:
// the first lane X1 to X6, the second X7 to X12. SI is the block of the first lane, CX counts blocks; X0 and X13 are scratch.

#include "go_asm.h"
#include "textflag.h"

#define START(abef, cdgh) \
	VMOVDQU ·initialHash+0(SB), abef; \
	VMOVDQU ·initialHash+16(SB), cdgh

// SAVE keeps the hash before a block on the stack, and ADD adds it to what the rounds made of it.
#define SAVE(at, abef, cdgh) \
	VMOVDQU abef, (at)(SP); \
	VMOVDQU cdgh, (at+16)(SP)

#define ADD(at, abef, cdgh) \
	VPADDD (at)(SP), abef, abef; \
	VPADDD (at+16)(SP), cdgh, cdgh

// LOAD reads four words of the message.
#define LOAD(at, w) \
	VMOVDQU (at)(SI), w; \
	VPSHUFB ·bigEndian(SB), w, w

// SCHEDULE puts the next four words in the place of w0, the oldest.
#define SCHEDULE(w0, w1, w2, w3) \
	SHA256MSG1 w1, w0; \
	VPALIGNR   $4, w2, w3, X13; \
	VPADDD     X13, w0, w0; \
	SHA256MSG2 w3, w0

// ROUNDS are the four from round t on.
#define ROUNDS(t, w, abef, cdgh) \
	VPADDD      ·roundConstants+(4*(t))(SB), w, X0; \
	SHA256RNDS2 X0, abef, cdgh; \
	VPSHUFD     $0x0e, X0, X0; \
	SHA256RNDS2 X0, cdgh, abef

// STORE writes a to h, big-endian, to where DI points.
#define STORE(abef, cdgh) \
	VPUNPCKHQDQ abef, cdgh, X0; \
	VPUNPCKLQDQ abef, cdgh, X13; \
	VPSHUFD     $0x1b, X0, X0; \
	VPSHUFD     $0x1b, X13, X13; \
	VPSHUFB     ·bigEndian(SB), X0, X0; \
	VPSHUFB     ·bigEndian(SB), X13, X13; \
	VMOVDQU     X0, (DI); \
	VMOVDQU     X13, 16(DI)

// ONE and TWO are sixteen rounds from t on, of those whose words are scheduled.
#define ONE(t) \
	SCHEDULE(X3, X4, X5, X6); ROUNDS(t+0, X3, X1, X2); \
	SCHEDULE(X4, X5, X6, X3); ROUNDS(t+4, X4, X1, X2); \
	SCHEDULE(X5, X6, X3, X4); ROUNDS(t+8, X5, X1, X2); \
	SCHEDULE(X6, X3, X4, X5); ROUNDS(t+12, X6, X1, X2)

#define TWO(t) \
	SCHEDULE(X3, X4, X5, X6); SCHEDULE(X9, X10, X11, X12); ROUNDS(t+0, X3, X1, X2); ROUNDS(t+0, X9, X7, X8); \
	SCHEDULE(X4, X5, X6, X3); SCHEDULE(X10, X11, X12, X9); ROUNDS(t+4, X4, X1, X2); ROUNDS(t+4, X10, X7, X8); \
	SCHEDULE(X5, X6, X3, X4); SCHEDULE(X11, X12, X9, X10); ROUNDS(t+8, X5, X1, X2); ROUNDS(t+8, X11, X7, X8); \
	SCHEDULE(X6, X3, X4, X5); SCHEDULE(X12, X9, X10, X11); ROUNDS(t+12, X6, X1, X2); ROUNDS(t+12, X12, X7, X8)

// func sumOne(dst *[32]byte, lane *[laneSize]byte, blocks int)
TEXT ·sumOne(SB), NOSPLIT, $32-24
	MOVQ lane+8(FP), SI
	MOVQ blocks+16(FP), CX
	START(X1, X2)

block:
	SAVE(0, X1, X2)
	LOAD(0, X3); ROUNDS(0, X3, X1, X2)
	LOAD(16, X4); ROUNDS(4, X4, X1, X2)
	LOAD(32, X5); ROUNDS(8, X5, X1, X2)
	LOAD(48, X6); ROUNDS(12, X6, X1, X2)
	ONE(16)
	ONE(32)
	ONE(48)
	ADD(0, X1, X2)
	ADDQ $64, SI
	DECQ CX
	JNZ  block

	MOVQ dst+0(FP), DI
	STORE(X1, X2)
	RET

// func sumTwo(first, second *[32]byte, lanes *[2][laneSize]byte, blocks int)
TEXT ·sumTwo(SB), NOSPLIT, $64-32
	MOVQ lanes+16(FP), SI
	MOVQ blocks+24(FP), CX
	START(X1, X2)
	START(X7, X8)

block:
	SAVE(0, X1, X2)
	SAVE(32, X7, X8)
	LOAD(0, X3); LOAD(const_laneSize+0, X9); ROUNDS(0, X3, X1, X2); ROUNDS(0, X9, X7, X8)
	LOAD(16, X4); LOAD(const_laneSize+16, X10); ROUNDS(4, X4, X1, X2); ROUNDS(4, X10, X7, X8)
	LOAD(32, X5); LOAD(const_laneSize+32, X11); ROUNDS(8, X5, X1, X2); ROUNDS(8, X11, X7, X8)
	LOAD(48, X6); LOAD(const_laneSize+48, X12); ROUNDS(12, X6, X1, X2); ROUNDS(12, X12, X7, X8)
	TWO(16)
	TWO(32)
	TWO(48)
	ADD(0, X1, X2)
	ADD(32, X7, X8)
	ADDQ $64, SI
	DECQ CX
	JNZ  block

	MOVQ first+0(FP), DI
	STORE(X1, X2)
	MOVQ second+8(FP), DI
	STORE(X7, X8)
	RET
