#include "textflag.h"

// The assembler does not know SVE.

// func length() int
TEXT ·length(SB), NOSPLIT, $0-8
	WORD	$0x04bf5020 // RDVL X0, #1
	MOVD	R0, ret+0(FP)
	RET

// func hold(in, out *byte, count int)
TEXT ·hold(SB), NOSPLIT, $0-24
	MOVD	in+0(FP), R0
	MOVD	out+8(FP), R1
	MOVD	count+16(FP), R2
	WORD	$0x85804000 // LDR Z0, [X0]
	WORD	$0x8580441f // LDR Z31, [X0, #1, MUL VL]
	WORD	$0x85820001 // LDR P1, [X0, #16, MUL VL]
again:
	SUB	$1, R2
	CBNZ	R2, again
	WORD	$0xe5804020 // STR Z0, [X1]
	WORD	$0xe580443f // STR Z31, [X1, #1, MUL VL]
	WORD	$0xe5820021 // STR P1, [X1, #16, MUL VL]
	RET
