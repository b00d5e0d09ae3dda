package bench

import (
	"context"
	"os"
	"slices"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	if slices.Equal(os.Args[1:], []string{"worker"}) { // of the example
		Work(context.Background(), os.Stdin, os.Stdout)
		return
	}
	testenv.RealPackage()
	os.Exit(testenv.RunWithBallast(m))
}
