#include "textflag.h"

// Multipliers that move the low and high half of a 128-bit lane 2048 bits ahead: x^(2048+31) and x^(2048-33) modulo the
// Castagnoli polynomial, bit-reflected.
DATA multipliers<>+0(SB)/8, $0xdcb17aa4
DATA multipliers<>+8(SB)/8, $0xb9e02b86
GLOBL multipliers<>(SB), RODATA|NOPTR, $16

#define FOLD(offset, acc) \
	VPCLMULQDQ $0x00, Y8, acc, Y9  \
	VPCLMULQDQ $0x11, Y8, acc, acc \
	VPXOR      offset(SI), Y9, Y9  \
	VPXOR      Y9, acc, acc

// func fold(rest *[stride]byte, state uint32, p []byte)
TEXT ·fold(SB), NOSPLIT, $0-40
	MOVQ rest+0(FP), DI
	MOVL state+8(FP), AX
	MOVQ p_base+16(FP), SI
	MOVQ p_len+24(FP), CX
	VBROADCASTI128 multipliers<>(SB), Y8
	VMOVD   AX, X0
	VPXOR   (SI), Y0, Y0
	VMOVDQU 32(SI), Y1
	VMOVDQU 64(SI), Y2
	VMOVDQU 96(SI), Y3
	VMOVDQU 128(SI), Y4
	VMOVDQU 160(SI), Y5
	VMOVDQU 192(SI), Y6
	VMOVDQU 224(SI), Y7
	SUBQ $256, CX

loop:
	ADDQ $256, SI
	FOLD(0, Y0)
	FOLD(32, Y1)
	FOLD(64, Y2)
	FOLD(96, Y3)
	FOLD(128, Y4)
	FOLD(160, Y5)
	FOLD(192, Y6)
	FOLD(224, Y7)
	SUBQ $256, CX
	JNZ  loop

	VMOVDQU Y0, 0(DI)
	VMOVDQU Y1, 32(DI)
	VMOVDQU Y2, 64(DI)
	VMOVDQU Y3, 96(DI)
	VMOVDQU Y4, 128(DI)
	VMOVDQU Y5, 160(DI)
	VMOVDQU Y6, 192(DI)
	VMOVDQU Y7, 224(DI)
	VZEROUPPER
	RET
