package worker

import (
	"context"
	"fmt"
	"os"
	"testing"

	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	if assignment := os.Getenv(receiverVariable); assignment != "" {
		fmt.Println(receiveTurns(context.Background(), assignment))
		os.Exit(1)
	}
	testenv.RealPackage()
	os.Exit(testenv.Run(m))
}
