//go:build unix && (!linux || race)

package ipcio

import "syscall"

// Raw calls need Linux, and would hide from the race detector that a write precedes its read.
var read, write = syscall.Read, syscall.Write
