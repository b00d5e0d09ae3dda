//go:build !linux

package hosts

import (
	"errors"
	"os"
	"os/exec"
)

// own does nothing: the process ends with its input.
func own(*exec.Cmd) {}

func signal(p *os.Process, s os.Signal) error { return p.Signal(s) }

func memoryFile(bool) (*os.File, error) { return nil, errors.New("files in memory need Linux") }
