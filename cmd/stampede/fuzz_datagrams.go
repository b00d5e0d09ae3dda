package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"

	"stampede/fuzz"
)

// vectorsCluster is the cluster of wire/layout/testdata/vectors.json, so that one setting of a decoder serves for both.
const vectorsCluster = 0x1122334455667788

// printMutated prints count random datagrams with one to three changes each, in hexadecimal digits.
func printMutated(ctx context.Context, w io.Writer, count, seed uint64) error {
	r, out := rand.New(rand.NewPCG(seed, 0)), bufio.NewWriter(w)
	for range count {
		if ctx.Err() != nil {
			return errInterrupted
		}
		b := fuzz.Datagram(r, vectorsCluster)
		for range 1 + r.IntN(3) {
			b, _ = fuzz.Bend(r, b)
		}
		if _, err := fmt.Fprintf(out, "%x\n", b); err != nil {
			return err
		}
	}
	return out.Flush()
}
