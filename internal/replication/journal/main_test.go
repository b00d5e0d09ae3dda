package journal

import (
	"context"
	"os"
	"testing"

	"stampede/internal/replication"
	"stampede/internal/testkit/testenv"
)

func TestMain(m *testing.M) { os.Exit(testenv.RunWithBallast(m)) }

// open is like Open, for any disk.
func open(ctx context.Context, d disk, path, service string) (*Journal, replication.Stored, error) {
	return openDisk(ctx, d, path, service, (*contents).checkEnd)
}
