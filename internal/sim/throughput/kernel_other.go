//go:build !linux

package throughput

import (
	"context"
	"errors"
	"fmt"
)

func measureKernel(context.Context, *Costs, func(string, ...any)) error {
	return fmt.Errorf("only Linux is supported: %w", errors.ErrUnsupported)
}

func cpuTime() (int64, error) { return 0, errors.ErrUnsupported }

func threadTime() int64 { return clock() }
