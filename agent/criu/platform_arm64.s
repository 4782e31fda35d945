#include "textflag.h"

// func idRegisters() (isar1, isar2, midr uint64)
TEXT ·idRegisters(SB), NOSPLIT, $0-24
	MRS	ID_AA64ISAR1_EL1, R0
	MOVD	R0, isar1+0(FP)
	WORD	$0xd5380640 // MRS ID_AA64ISAR2_EL1, R0
	MOVD	R0, isar2+8(FP)
	MRS	MIDR_EL1, R0
	MOVD	R0, midr+16(FP)
	RET
