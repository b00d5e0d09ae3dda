//go:build !linux

package evs_test

import (
	"syscall"
	"testing"
)

func readable(*testing.T, syscall.RawConn, int) bool { return false }
