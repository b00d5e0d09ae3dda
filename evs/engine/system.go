package engine

import (
	"crypto/rand"
	"io"
	"time"
)

// New takes these two things from the system. The rest of the package is pure.

func systemRandom() io.Reader { return rand.Reader }

func newIncarnation() uint64 { return uint64(time.Now().UnixNano()) }
