//go:build !purego

#include "textflag.h"

// MD5 state. R8 and R9 are scratch registers.
#define A AX
#define B BX
#define C CX
#define D DX

// One MD5 step (RFC 1321, section 3.4): a = b + ((a + f(b, c, d) + X[k] + t) <<< s).
// b is the result of the previous step, so each round function uses it as late as it can.
#define BEGIN(a, k, t) ADDL $t, a; ADDL (4*k)(SI), a
#define END(a, b, s) ADDL R8, a; ROLL $s, a; ADDL b, a

// F = ((c ^ d) & b) ^ d
#define F(a, b, c, d, k, s, t) BEGIN(a, k, t); MOVL c, R8; XORL d, R8; ANDL b, R8; XORL d, R8; END(a, b, s)

// G = (c & ^d) + (b & d). The two terms have no bit in common, so adding them equals their OR.
#define G(a, b, c, d, k, s, t) BEGIN(a, k, t); MOVL d, R9; NOTL R9; ANDL c, R9; ADDL R9, a; MOVL d, R8; ANDL b, R8; END(a, b, s)

// H = c ^ d ^ b
#define H(a, b, c, d, k, s, t) BEGIN(a, k, t); MOVL c, R8; XORL d, R8; XORL b, R8; END(a, b, s)

// I = (^d | b) ^ c
#define I(a, b, c, d, k, s, t) BEGIN(a, k, t); MOVL d, R8; NOTL R8; ORL b, R8; XORL c, R8; END(a, b, s)

// SHA-256 state in the order that SHA256RNDS2 uses. X3 to X6 hold the last 16 words of the message schedule.
// X0 and X7 are scratch registers.
#define ABEF X1
#define CDGH X2
#define BSWAP X8

// LOAD reads message words 4i to 4i+3 into w.
#define LOAD(i, w) MOVOU (16*i)(SI), w; PSHUFB BSWAP, w

// EXPAND replaces the oldest four words of the schedule, w0, with the next four (FIPS 180-4, section 6.2.2).
#define EXPAND(w0, w1, w2, w3) SHA256MSG1 w1, w0; MOVO w3, X7; PALIGNR $4, w2, X7; PADDL X7, w0; SHA256MSG2 w3, w0

// ROUNDS performs SHA-256 rounds 4i to 4i+3 with the words in w.
#define ROUNDS(i, w) MOVOU (16*i)(R14), X0; PADDL w, X0; SHA256RNDS2 X0, ABEF, CDGH; PSHUFD $0x0e, X0, X0; SHA256RNDS2 X0, CDGH, ABEF

// func blocks(s *state, p []byte)
TEXT ·blocks(SB), NOSPLIT, $0-32
	LEAQ  roundConstants<>(SB), R14
	MOVOU byteSwap<>(SB), BSWAP

	MOVQ s+0(FP), R15
	MOVQ p_base+8(FP), SI
	MOVQ p_len+16(FP), DI
	ANDQ $-64, DI
	JZ   done
	ADDQ SI, DI

	MOVL  0(R15), A
	MOVL  4(R15), B
	MOVL  8(R15), C
	MOVL  12(R15), D
	MOVOU 16(R15), ABEF
	MOVOU 32(R15), CDGH

loop:
	MOVL A, R10
	MOVL B, R11
	MOVL C, R12
	MOVL D, R13
	MOVO ABEF, X9
	MOVO CDGH, X10

	LOAD(0, X3)
	ROUNDS(0, X3)
	F(A, B, C, D, 0, 7, 0xd76aa478)
	F(D, A, B, C, 1, 12, 0xe8c7b756)
	F(C, D, A, B, 2, 17, 0x242070db)
	F(B, C, D, A, 3, 22, 0xc1bdceee)

	LOAD(1, X4)
	ROUNDS(1, X4)
	F(A, B, C, D, 4, 7, 0xf57c0faf)
	F(D, A, B, C, 5, 12, 0x4787c62a)
	F(C, D, A, B, 6, 17, 0xa8304613)
	F(B, C, D, A, 7, 22, 0xfd469501)

	LOAD(2, X5)
	ROUNDS(2, X5)
	F(A, B, C, D, 8, 7, 0x698098d8)
	F(D, A, B, C, 9, 12, 0x8b44f7af)
	F(C, D, A, B, 10, 17, 0xffff5bb1)
	F(B, C, D, A, 11, 22, 0x895cd7be)

	LOAD(3, X6)
	ROUNDS(3, X6)
	F(A, B, C, D, 12, 7, 0x6b901122)
	F(D, A, B, C, 13, 12, 0xfd987193)
	F(C, D, A, B, 14, 17, 0xa679438e)
	F(B, C, D, A, 15, 22, 0x49b40821)

	EXPAND(X3, X4, X5, X6)
	ROUNDS(4, X3)
	G(A, B, C, D, 1, 5, 0xf61e2562)
	G(D, A, B, C, 6, 9, 0xc040b340)
	G(C, D, A, B, 11, 14, 0x265e5a51)
	G(B, C, D, A, 0, 20, 0xe9b6c7aa)

	EXPAND(X4, X5, X6, X3)
	ROUNDS(5, X4)
	G(A, B, C, D, 5, 5, 0xd62f105d)
	G(D, A, B, C, 10, 9, 0x02441453)
	G(C, D, A, B, 15, 14, 0xd8a1e681)
	G(B, C, D, A, 4, 20, 0xe7d3fbc8)

	EXPAND(X5, X6, X3, X4)
	ROUNDS(6, X5)
	G(A, B, C, D, 9, 5, 0x21e1cde6)
	G(D, A, B, C, 14, 9, 0xc33707d6)
	G(C, D, A, B, 3, 14, 0xf4d50d87)
	G(B, C, D, A, 8, 20, 0x455a14ed)

	EXPAND(X6, X3, X4, X5)
	ROUNDS(7, X6)
	G(A, B, C, D, 13, 5, 0xa9e3e905)
	G(D, A, B, C, 2, 9, 0xfcefa3f8)
	G(C, D, A, B, 7, 14, 0x676f02d9)
	G(B, C, D, A, 12, 20, 0x8d2a4c8a)

	EXPAND(X3, X4, X5, X6)
	ROUNDS(8, X3)
	H(A, B, C, D, 5, 4, 0xfffa3942)
	H(D, A, B, C, 8, 11, 0x8771f681)
	H(C, D, A, B, 11, 16, 0x6d9d6122)
	H(B, C, D, A, 14, 23, 0xfde5380c)

	EXPAND(X4, X5, X6, X3)
	ROUNDS(9, X4)
	H(A, B, C, D, 1, 4, 0xa4beea44)
	H(D, A, B, C, 4, 11, 0x4bdecfa9)
	H(C, D, A, B, 7, 16, 0xf6bb4b60)
	H(B, C, D, A, 10, 23, 0xbebfbc70)

	EXPAND(X5, X6, X3, X4)
	ROUNDS(10, X5)
	H(A, B, C, D, 13, 4, 0x289b7ec6)
	H(D, A, B, C, 0, 11, 0xeaa127fa)
	H(C, D, A, B, 3, 16, 0xd4ef3085)
	H(B, C, D, A, 6, 23, 0x04881d05)

	EXPAND(X6, X3, X4, X5)
	ROUNDS(11, X6)
	H(A, B, C, D, 9, 4, 0xd9d4d039)
	H(D, A, B, C, 12, 11, 0xe6db99e5)
	H(C, D, A, B, 15, 16, 0x1fa27cf8)
	H(B, C, D, A, 2, 23, 0xc4ac5665)

	EXPAND(X3, X4, X5, X6)
	ROUNDS(12, X3)
	I(A, B, C, D, 0, 6, 0xf4292244)
	I(D, A, B, C, 7, 10, 0x432aff97)
	I(C, D, A, B, 14, 15, 0xab9423a7)
	I(B, C, D, A, 5, 21, 0xfc93a039)

	EXPAND(X4, X5, X6, X3)
	ROUNDS(13, X4)
	I(A, B, C, D, 12, 6, 0x655b59c3)
	I(D, A, B, C, 3, 10, 0x8f0ccc92)
	I(C, D, A, B, 10, 15, 0xffeff47d)
	I(B, C, D, A, 1, 21, 0x85845dd1)

	EXPAND(X5, X6, X3, X4)
	ROUNDS(14, X5)
	I(A, B, C, D, 8, 6, 0x6fa87e4f)
	I(D, A, B, C, 15, 10, 0xfe2ce6e0)
	I(C, D, A, B, 6, 15, 0xa3014314)
	I(B, C, D, A, 13, 21, 0x4e0811a1)

	EXPAND(X6, X3, X4, X5)
	ROUNDS(15, X6)
	I(A, B, C, D, 4, 6, 0xf7537e82)
	I(D, A, B, C, 11, 10, 0xbd3af235)
	I(C, D, A, B, 2, 15, 0x2ad7d2bb)
	I(B, C, D, A, 9, 21, 0xeb86d391)

	ADDL  R10, A
	ADDL  R11, B
	ADDL  R12, C
	ADDL  R13, D
	PADDL X9, ABEF
	PADDL X10, CDGH
	ADDQ  $64, SI
	CMPQ  SI, DI
	JB    loop

	MOVL  A, 0(R15)
	MOVL  B, 4(R15)
	MOVL  C, 8(R15)
	MOVL  D, 12(R15)
	MOVOU ABEF, 16(R15)
	MOVOU CDGH, 32(R15)

done:
	RET

DATA byteSwap<>+0(SB)/8, $0x0405060700010203
DATA byteSwap<>+8(SB)/8, $0x0c0d0e0f08090a0b
GLOBL byteSwap<>(SB), RODATA|NOPTR, $16

// FIPS 180-4, section 4.2.2. Each line holds two constants, the earlier one in the low half.
DATA roundConstants<>+0(SB)/8, $0x71374491428a2f98
DATA roundConstants<>+8(SB)/8, $0xe9b5dba5b5c0fbcf
DATA roundConstants<>+16(SB)/8, $0x59f111f13956c25b
DATA roundConstants<>+24(SB)/8, $0xab1c5ed5923f82a4
DATA roundConstants<>+32(SB)/8, $0x12835b01d807aa98
DATA roundConstants<>+40(SB)/8, $0x550c7dc3243185be
DATA roundConstants<>+48(SB)/8, $0x80deb1fe72be5d74
DATA roundConstants<>+56(SB)/8, $0xc19bf1749bdc06a7
DATA roundConstants<>+64(SB)/8, $0xefbe4786e49b69c1
DATA roundConstants<>+72(SB)/8, $0x240ca1cc0fc19dc6
DATA roundConstants<>+80(SB)/8, $0x4a7484aa2de92c6f
DATA roundConstants<>+88(SB)/8, $0x76f988da5cb0a9dc
DATA roundConstants<>+96(SB)/8, $0xa831c66d983e5152
DATA roundConstants<>+104(SB)/8, $0xbf597fc7b00327c8
DATA roundConstants<>+112(SB)/8, $0xd5a79147c6e00bf3
DATA roundConstants<>+120(SB)/8, $0x1429296706ca6351
DATA roundConstants<>+128(SB)/8, $0x2e1b213827b70a85
DATA roundConstants<>+136(SB)/8, $0x53380d134d2c6dfc
DATA roundConstants<>+144(SB)/8, $0x766a0abb650a7354
DATA roundConstants<>+152(SB)/8, $0x92722c8581c2c92e
DATA roundConstants<>+160(SB)/8, $0xa81a664ba2bfe8a1
DATA roundConstants<>+168(SB)/8, $0xc76c51a3c24b8b70
DATA roundConstants<>+176(SB)/8, $0xd6990624d192e819
DATA roundConstants<>+184(SB)/8, $0x106aa070f40e3585
DATA roundConstants<>+192(SB)/8, $0x1e376c0819a4c116
DATA roundConstants<>+200(SB)/8, $0x34b0bcb52748774c
DATA roundConstants<>+208(SB)/8, $0x4ed8aa4a391c0cb3
DATA roundConstants<>+216(SB)/8, $0x682e6ff35b9cca4f
DATA roundConstants<>+224(SB)/8, $0x78a5636f748f82ee
DATA roundConstants<>+232(SB)/8, $0x8cc7020884c87814
DATA roundConstants<>+240(SB)/8, $0xa4506ceb90befffa
DATA roundConstants<>+248(SB)/8, $0xc67178f2bef9a3f7
GLOBL roundConstants<>(SB), RODATA|NOPTR, $256
