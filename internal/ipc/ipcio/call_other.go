//go:build unix && (!linux || race)

package ipcio

import "syscall"

// Raw calls need Linux, and would hide from the race detector that a write precedes its read.
var read, write = syscall.Read, syscall.Write

// mayOmitCall returns false, because the race detector learns the order of a send and its receipt from the read.
func mayOmitCall() bool { return false }

func mayHaveShutDown(int) bool { return true }
