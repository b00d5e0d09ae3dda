package worker

import (
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	testenv.RealPackage()
	os.Exit(testenv.Run(m))
}
