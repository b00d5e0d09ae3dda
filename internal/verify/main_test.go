package verify

import (
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.RunWithBallast(m)) }
