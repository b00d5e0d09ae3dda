package bench

import (
	"os"
	"testing"

	"stampede/internal/proof/testenv"
)

func TestMain(m *testing.M) {
	testenv.RealPackage()
	os.Exit(testenv.Run(m))
}
