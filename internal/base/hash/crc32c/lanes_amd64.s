#include "textflag.h"

#define LANE 16384 // a quarter of laneBlock
#define AHEAD 512  // bytes that are prefetched

#define STEP(offset) \
	CRC32Q (0*LANE+offset)(SI), AX \
	CRC32Q (1*LANE+offset)(SI), R8 \
	CRC32Q (2*LANE+offset)(SI), R9 \
	CRC32Q (3*LANE+offset)(SI), R10

// JOIN advances AX over a lane of zeros and adds that lane's own remainder.
#define JOIN(lane) \
	MOVQ      AX, X0        \
	PCLMULQDQ $0x00, X1, X0 \
	MOVQ      X0, DX        \
	XORL      AX, AX        \
	CRC32Q    DX, AX        \
	XORL      lane, AX

// func lanes(state uint32, p *[laneBlock]byte) uint32
TEXT ·lanes(SB), NOSPLIT, $0-20
	MOVL state+0(FP), AX
	MOVQ p+8(FP), SI
	LEAQ LANE(SI), CX
	XORL R8, R8
	XORL R9, R9
	XORL R10, R10

loop:
	PREFETCHT0 (0*LANE+AHEAD)(SI)
	PREFETCHT0 (1*LANE+AHEAD)(SI)
	PREFETCHT0 (2*LANE+AHEAD)(SI)
	PREFETCHT0 (3*LANE+AHEAD)(SI)
	STEP(0)
	STEP(8)
	STEP(16)
	STEP(24)
	STEP(32)
	STEP(40)
	STEP(48)
	STEP(56)
	ADDQ $64, SI
	CMPQ SI, CX
	JNE  loop

	MOVL $0x1dc403cc, DX // x^(8*LANE-33) modulo the Castagnoli polynomial, bit-reflected
	MOVQ DX, X1
	JOIN(R8)
	JOIN(R9)
	JOIN(R10)
	MOVL AX, ret+16(FP)
	RET
