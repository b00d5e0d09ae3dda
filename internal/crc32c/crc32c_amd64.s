#include "textflag.h"

// A CRC is the remainder of a division. The bits of the buffer are the coefficients of a polynomial,
// which is divided by the polynomial of CRC-32C. Coefficients are added without carry: with XOR.
//
//  1. The remainder of a sum is the sum of the remainders. So parts of the buffer can have checksums of
//     their own, which are added in the end. Each part counts as if zeros followed it, as many as there
//     are bits after it.
//  2. n zeros after a part multiply it by xⁿ. Nobody need read them: the product of the part's checksum
//     and the remainder of xⁿ, a constant of 32 bits, has the same remainder. This moves the checksum
//     on by n bits. PCLMULQDQ multiplies without carry.
//  3. Data can move in the same way. Folding multiplies 16 bytes by such constants, and adds the product
//     to 16 bytes further on. Then the first 16 bytes are done: the remainder of those that are left is
//     that of the whole buffer.
//
// The instruction CRC32 adds a word of 8 bytes to a checksum. Its result takes three cycles, but the CPU
// can begin another one in each cycle. So three checksums take no longer than one. VPCLMULQDQ, which is
// PCLMULQDQ for 32 bytes, runs in another unit of the CPU at the same time. So sum divides b like this:
//
//	|    A    |    B    |    C    |        F         |   rest   |
//	  words     words     words     64*(rounds+1)      up to 23
//	                                bytes              bytes
//
// Each round takes 3 words of A, of B and of C with CRC32, and folds 64 bytes of F into the next 64. So
// words is at least 3*rounds. The words that are left follow without F. Then F is folded into its last
// 16 bytes, the checksums of A, B and C move to the same place, and CRC32 takes the sum.
//
// If rounds is 0, F has 16 bytes, and sum needs no AVX. If words is 0 too, all bytes are rest.
//
// The constants are in powers: powers[n] moves a word or a checksum n words on. The lowest bit of a
// word has the highest power of x. Therefore powers[n] is the remainder of x^(64n-33), and not of x^64n:
// a constant is 32 bits shorter than a word, and the product of two words has 127 bits.
//
// Sources: V. Gopal et al., "Fast CRC Computation for Generic Polynomials Using PCLMULQDQ
// Instruction", Intel, 2009; P. Cawley, https://github.com/corsix/fast-crc32.

// MOVE sets product to the checksum crc of a part with this end, moved on to R10. A word has 8 bytes,
// and its factor in powers 4.
#define MOVE(end, crc, product) \
	NEGQ      end              \
	ADDQ      R10, end         \
	SHRQ      $1, end          \
	MOVL      (DI)(end*1), X7  \
	MOVL      crc, product     \
	PCLMULQDQ $0, X7, product

// func sum(crc uint32, b []byte, words, rounds int, powers *uint32) uint32
TEXT ·sum(SB), NOSPLIT, $0-60
	MOVL  crc+0(FP), AX         // the checksum of A
	XORL  BX, BX                // of B
	XORL  DX, DX                // of C
	MOVQ  b_base+8(FP), SI      // the next word of A
	MOVQ  b_len+16(FP), R12
	ADDQ  SI, R12               // the end of b
	MOVQ  words+32(FP), R11
	MOVQ  SI, R10
	TESTQ R11, R11
	JZ    rest
	LEAQ  (SI)(R11*8), R8       // the next word of B
	LEAQ  (R8)(R11*8), R9       // of C
	LEAQ  (R9)(R11*8), R10      // the next bytes of F
	MOVQ  powers+48(FP), DI
	MOVQ  rounds+40(FP), CX
	TESTQ CX, CX
	JZ    short

	// Y0 and Y1 are the last 64 bytes of F. They move 8 words on: of each 16 bytes, the second word
	// 8, and the first one 9.
	VPBROADCASTQ (8*4)(DI), X2
	VPMOVZXDQ    X2, Y2          // powers 8, 9, 8, 9
	VMOVDQU      (R10), Y0
	VMOVDQU      32(R10), Y1
	ADDQ         $64, R10
	LEAQ         (CX)(CX*2), R13
	SUBQ         R13, R11        // the words after the rounds

round:
	VPCLMULQDQ $0x10, Y2, Y0, Y3 // the first words by powers[9]
	VPCLMULQDQ $0x01, Y2, Y0, Y0 // the second words by powers[8]
	CRC32Q     (SI), AX
	CRC32Q     (R8), BX
	CRC32Q     (R9), DX
	VPXOR      (R10), Y3, Y3
	VPCLMULQDQ $0x10, Y2, Y1, Y4
	VPCLMULQDQ $0x01, Y2, Y1, Y1
	CRC32Q     8(SI), AX
	CRC32Q     8(R8), BX
	CRC32Q     8(R9), DX
	VPXOR      32(R10), Y4, Y4
	VPXOR      Y3, Y0, Y0
	CRC32Q     16(SI), AX
	CRC32Q     16(R8), BX
	CRC32Q     16(R9), DX
	VPXOR      Y4, Y1, Y1
	ADDQ       $24, SI
	ADDQ       $24, R8
	ADDQ       $24, R9
	ADDQ       $64, R10
	DECQ       CX
	JNZ        round

	// Fold Y0 into Y1, and the first half of Y1 into the second.
	VPBROADCASTQ (4*4)(DI), X2
	VPMOVZXDQ    X2, Y2
	VPCLMULQDQ   $0x10, Y2, Y0, Y3
	VPCLMULQDQ   $0x01, Y2, Y0, Y0
	VPXOR        Y3, Y1, Y1
	VPXOR        Y0, Y1, Y1
	VPMOVZXDQ    (2*4)(DI), X2
	VEXTRACTI128 $1, Y1, X0
	VPCLMULQDQ   $0x10, X2, X1, X3
	VPCLMULQDQ   $0x01, X2, X1, X1
	VPXOR        X3, X0, X0
	VPXOR        X1, X0, X0
	VZEROUPPER
	TESTQ        R11, R11
	JZ           join
	JMP          words

short:
	MOVOU (R10), X0
	ADDQ  $16, R10
	CMPQ  R11, $4
	JLE   words
	MOVQ  R12, R13              // the next bytes to prefetch

	// This loop takes 4 words of A, B and C at a time, and leaves at least one. It also prefetches the memory
	// after b, which often has the next datagram or block: the parts are too short for the CPU's own
	// prefetcher. A prefetch cannot fault.
four:
	PREFETCHT0 (R13)
	PREFETCHT0 64(R13)
	ADDQ       $112, R13        // a little more than the loop takes, to cover F and the rest

	CRC32Q (SI), AX
	CRC32Q (R8), BX
	CRC32Q (R9), DX
	CRC32Q 8(SI), AX
	CRC32Q 8(R8), BX
	CRC32Q 8(R9), DX
	CRC32Q 16(SI), AX
	CRC32Q 16(R8), BX
	CRC32Q 16(R9), DX
	CRC32Q 24(SI), AX
	CRC32Q 24(R8), BX
	CRC32Q 24(R9), DX
	ADDQ   $32, SI
	ADDQ   $32, R8
	ADDQ   $32, R9
	SUBQ   $4, R11
	CMPQ   R11, $4
	JGT    four

words:
	CRC32Q (SI), AX
	CRC32Q (R8), BX
	CRC32Q (R9), DX
	ADDQ   $8, SI
	ADDQ   $8, R8
	ADDQ   $8, R9
	DECQ   R11
	JNZ    words

	// X0 is F. Move the three checksums to its second word.
join:
	MOVE(SI, AX, X1)
	MOVE(R8, BX, X2)
	MOVE(R9, DX, X3)
	PXOR   X2, X1
	PXOR   X3, X1
	MOVQ   X1, DX
	MOVQ   X0, BX
	PEXTRQ $1, X0, CX
	XORQ   DX, CX
	XORL   AX, AX
	CRC32Q BX, AX
	CRC32Q CX, AX

rest:
	SUBQ R10, R12

word:
	CMPQ   R12, $8
	JLT    half
	CRC32Q (R10), AX
	ADDQ   $8, R10
	SUBQ   $8, R12
	JMP    word

half:
	BTQ    $2, R12
	JCC    pair
	CRC32L (R10), AX
	ADDQ   $4, R10

pair:
	BTQ    $1, R12
	JCC    single
	CRC32W (R10), AX
	ADDQ   $2, R10

single:
	BTQ    $0, R12
	JCC    done
	CRC32B (R10), AX

done:
	MOVL AX, ret+56(FP)
	RET
