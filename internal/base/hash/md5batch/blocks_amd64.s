//go:build !purego

#include "textflag.h"

// Each vector holds one 32-bit word of all eight lanes. Y4 to Y7 save the state at the start of a
// block, and Y8 to Y13 are scratch registers. DI points to the block's 16 message vectors.
#define A Y0
#define B Y1
#define C Y2
#define D Y3

// ROW loads 16 bytes from each of two lanes. SI is the offset of the block.
#define ROW(i, lo, hi, x, y) VMOVDQU (16*i)(lo)(SI*1), x; VINSERTI128 $1, (16*i)(hi)(SI*1), y, y

// TRANSPOSE stores the message vectors 4i to 4i+3.
#define TRANSPOSE(i) \
	ROW(i, AX, R10, X8, Y8); ROW(i, BX, R11, X9, Y9); \
	ROW(i, R8, R12, X10, Y10); ROW(i, R9, R13, X11, Y11); \
	VPUNPCKLDQ Y9, Y8, Y12; VPUNPCKHDQ Y9, Y8, Y13; \
	VPUNPCKLDQ Y11, Y10, Y8; VPUNPCKHDQ Y11, Y10, Y9; \
	VPUNPCKLQDQ Y8, Y12, Y10; VMOVDQU Y10, (128*i)(DI); \
	VPUNPCKHQDQ Y8, Y12, Y10; VMOVDQU Y10, (128*i+32)(DI); \
	VPUNPCKLQDQ Y9, Y13, Y10; VMOVDQU Y10, (128*i+64)(DI); \
	VPUNPCKHQDQ Y9, Y13, Y10; VMOVDQU Y10, (128*i+96)(DI)

// Hardware prefetching stops at page boundaries. A prefetch past the end of a lane cannot fault.
#define FETCH(lane) PREFETCHT0 512(lane)(SI*1)

// ENTER loads the state from DX and the lanes' addresses from the slice headers at SI.
#define ENTER \
	VMOVDQU 0(DX), A; VMOVDQU 32(DX), B; VMOVDQU 64(DX), C; VMOVDQU 96(DX), D; \
	MOVQ 0(SI), AX; MOVQ 24(SI), BX; MOVQ 48(SI), R8; MOVQ 72(SI), R9; \
	MOVQ 96(SI), R10; MOVQ 120(SI), R11; MOVQ 144(SI), R12; MOVQ 168(SI), R13; \
	LEAQ 31(SP), DI; ANDQ $-32, DI; \
	LEAQ sines<>(SB), R14; \
	XORQ SI, SI

#define STORE VMOVDQU A, 0(DX); VMOVDQU B, 32(DX); VMOVDQU C, 64(DX); VMOVDQU D, 96(DX)

// Step i of MD5 (RFC 1321, section 3.4) is a = b + ((a + f(b, c, d) + X[k] + T[i]) <<< s).
// Each kernel defines ROTATE, and the round functions F, G, H and I, which leave their result in Y8.
#define STEP(f, a, b, c, d, k, s, i) \
	VPBROADCASTD (4*i)(R14), Y9; VPADDD (32*k)(DI), Y9, Y9; VPADDD Y9, a, a; \
	f(b, c, d); VPADDD Y8, a, a; ROTATE(s, a); VPADDD b, a, a

#define BLOCK \
	FETCH(AX); FETCH(BX); FETCH(R8); FETCH(R9); FETCH(R10); FETCH(R11); FETCH(R12); FETCH(R13); \
	TRANSPOSE(0); TRANSPOSE(1); TRANSPOSE(2); TRANSPOSE(3); \
	VMOVDQA A, Y4; VMOVDQA B, Y5; VMOVDQA C, Y6; VMOVDQA D, Y7; \
	STEP(F, A, B, C, D, 0, 7, 0); STEP(F, D, A, B, C, 1, 12, 1); \
	STEP(F, C, D, A, B, 2, 17, 2); STEP(F, B, C, D, A, 3, 22, 3); \
	STEP(F, A, B, C, D, 4, 7, 4); STEP(F, D, A, B, C, 5, 12, 5); \
	STEP(F, C, D, A, B, 6, 17, 6); STEP(F, B, C, D, A, 7, 22, 7); \
	STEP(F, A, B, C, D, 8, 7, 8); STEP(F, D, A, B, C, 9, 12, 9); \
	STEP(F, C, D, A, B, 10, 17, 10); STEP(F, B, C, D, A, 11, 22, 11); \
	STEP(F, A, B, C, D, 12, 7, 12); STEP(F, D, A, B, C, 13, 12, 13); \
	STEP(F, C, D, A, B, 14, 17, 14); STEP(F, B, C, D, A, 15, 22, 15); \
	STEP(G, A, B, C, D, 1, 5, 16); STEP(G, D, A, B, C, 6, 9, 17); \
	STEP(G, C, D, A, B, 11, 14, 18); STEP(G, B, C, D, A, 0, 20, 19); \
	STEP(G, A, B, C, D, 5, 5, 20); STEP(G, D, A, B, C, 10, 9, 21); \
	STEP(G, C, D, A, B, 15, 14, 22); STEP(G, B, C, D, A, 4, 20, 23); \
	STEP(G, A, B, C, D, 9, 5, 24); STEP(G, D, A, B, C, 14, 9, 25); \
	STEP(G, C, D, A, B, 3, 14, 26); STEP(G, B, C, D, A, 8, 20, 27); \
	STEP(G, A, B, C, D, 13, 5, 28); STEP(G, D, A, B, C, 2, 9, 29); \
	STEP(G, C, D, A, B, 7, 14, 30); STEP(G, B, C, D, A, 12, 20, 31); \
	STEP(H, A, B, C, D, 5, 4, 32); STEP(H, D, A, B, C, 8, 11, 33); \
	STEP(H, C, D, A, B, 11, 16, 34); STEP(H, B, C, D, A, 14, 23, 35); \
	STEP(H, A, B, C, D, 1, 4, 36); STEP(H, D, A, B, C, 4, 11, 37); \
	STEP(H, C, D, A, B, 7, 16, 38); STEP(H, B, C, D, A, 10, 23, 39); \
	STEP(H, A, B, C, D, 13, 4, 40); STEP(H, D, A, B, C, 0, 11, 41); \
	STEP(H, C, D, A, B, 3, 16, 42); STEP(H, B, C, D, A, 6, 23, 43); \
	STEP(H, A, B, C, D, 9, 4, 44); STEP(H, D, A, B, C, 12, 11, 45); \
	STEP(H, C, D, A, B, 15, 16, 46); STEP(H, B, C, D, A, 2, 23, 47); \
	STEP(I, A, B, C, D, 0, 6, 48); STEP(I, D, A, B, C, 7, 10, 49); \
	STEP(I, C, D, A, B, 14, 15, 50); STEP(I, B, C, D, A, 5, 21, 51); \
	STEP(I, A, B, C, D, 12, 6, 52); STEP(I, D, A, B, C, 3, 10, 53); \
	STEP(I, C, D, A, B, 10, 15, 54); STEP(I, B, C, D, A, 1, 21, 55); \
	STEP(I, A, B, C, D, 8, 6, 56); STEP(I, D, A, B, C, 15, 10, 57); \
	STEP(I, C, D, A, B, 6, 15, 58); STEP(I, B, C, D, A, 13, 21, 59); \
	STEP(I, A, B, C, D, 4, 6, 60); STEP(I, D, A, B, C, 11, 10, 61); \
	STEP(I, C, D, A, B, 2, 15, 62); STEP(I, B, C, D, A, 9, 21, 63); \
	VPADDD Y4, A, A; VPADDD Y5, B, B; VPADDD Y6, C, C; VPADDD Y7, D, D

// b is the result of the previous step, so each round function uses it as late as it can.
#define F(b, c, d) VPXOR c, d, Y8; VPAND b, Y8, Y8; VPXOR d, Y8, Y8
#define G(b, c, d) VPANDN c, d, Y9; VPAND b, d, Y8; VPOR Y9, Y8, Y8
#define H(b, c, d) VPXOR c, d, Y8; VPXOR b, Y8, Y8
#define I(b, c, d) VPXOR Y14, d, Y8; VPOR b, Y8, Y8; VPXOR c, Y8, Y8
#define ROTATE(s, a) VPSLLD $s, a, Y8; VPSRLD $(32-s), a, a; VPOR Y8, a, a

// func blocksAVX2(s *state, p *[lanes][]byte, n int)
TEXT ·blocksAVX2(SB), 0, $544-24
	MOVQ s+0(FP), DX
	MOVQ p+8(FP), SI
	MOVQ n+16(FP), CX
	ENTER
	VPCMPEQD Y14, Y14, Y14 // all ones

loop:
	BLOCK
	ADDQ $64, SI
	CMPQ SI, CX
	JB   loop

	STORE
	VZEROUPPER
	RET

#undef F
#undef G
#undef H
#undef I
#undef ROTATE

// Each constant is the round function of d = 0xf0, b = 0xcc and c = 0xaa: its truth table.
#define F(b, c, d) VMOVDQA d, Y8; VPTERNLOGD $0xb8, c, b, Y8
#define G(b, c, d) VMOVDQA d, Y8; VPTERNLOGD $0xca, c, b, Y8
#define H(b, c, d) VMOVDQA d, Y8; VPTERNLOGD $0x96, c, b, Y8
#define I(b, c, d) VMOVDQA d, Y8; VPTERNLOGD $0x65, c, b, Y8
#define ROTATE(s, a) VPROLD $s, a, a

// func blocksAVX512(s *state, p *[lanes][]byte, n int)
TEXT ·blocksAVX512(SB), 0, $544-24
	MOVQ s+0(FP), DX
	MOVQ p+8(FP), SI
	MOVQ n+16(FP), CX
	ENTER

loop:
	BLOCK
	ADDQ $64, SI
	CMPQ SI, CX
	JB   loop

	STORE
	VZEROUPPER
	RET

// The table T of RFC 1321, two entries a line, the first in the low half.
DATA sines<>+0(SB)/8, $0xe8c7b756d76aa478
DATA sines<>+8(SB)/8, $0xc1bdceee242070db
DATA sines<>+16(SB)/8, $0x4787c62af57c0faf
DATA sines<>+24(SB)/8, $0xfd469501a8304613
DATA sines<>+32(SB)/8, $0x8b44f7af698098d8
DATA sines<>+40(SB)/8, $0x895cd7beffff5bb1
DATA sines<>+48(SB)/8, $0xfd9871936b901122
DATA sines<>+56(SB)/8, $0x49b40821a679438e
DATA sines<>+64(SB)/8, $0xc040b340f61e2562
DATA sines<>+72(SB)/8, $0xe9b6c7aa265e5a51
DATA sines<>+80(SB)/8, $0x02441453d62f105d
DATA sines<>+88(SB)/8, $0xe7d3fbc8d8a1e681
DATA sines<>+96(SB)/8, $0xc33707d621e1cde6
DATA sines<>+104(SB)/8, $0x455a14edf4d50d87
DATA sines<>+112(SB)/8, $0xfcefa3f8a9e3e905
DATA sines<>+120(SB)/8, $0x8d2a4c8a676f02d9
DATA sines<>+128(SB)/8, $0x8771f681fffa3942
DATA sines<>+136(SB)/8, $0xfde5380c6d9d6122
DATA sines<>+144(SB)/8, $0x4bdecfa9a4beea44
DATA sines<>+152(SB)/8, $0xbebfbc70f6bb4b60
DATA sines<>+160(SB)/8, $0xeaa127fa289b7ec6
DATA sines<>+168(SB)/8, $0x04881d05d4ef3085
DATA sines<>+176(SB)/8, $0xe6db99e5d9d4d039
DATA sines<>+184(SB)/8, $0xc4ac56651fa27cf8
DATA sines<>+192(SB)/8, $0x432aff97f4292244
DATA sines<>+200(SB)/8, $0xfc93a039ab9423a7
DATA sines<>+208(SB)/8, $0x8f0ccc92655b59c3
DATA sines<>+216(SB)/8, $0x85845dd1ffeff47d
DATA sines<>+224(SB)/8, $0xfe2ce6e06fa87e4f
DATA sines<>+232(SB)/8, $0x4e0811a1a3014314
DATA sines<>+240(SB)/8, $0xbd3af235f7537e82
DATA sines<>+248(SB)/8, $0xeb86d3912ad7d2bb
GLOBL sines<>(SB), RODATA|NOPTR, $256
