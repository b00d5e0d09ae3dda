package engine

import (
	"crypto/rand"
	"io"
	"time"
)

// New takes these three things from the system. The rest of the package is pure.

func systemRandom() io.Reader { return rand.Reader }

func systemClock() int64 { return time.Now().UnixNano() }

func newIncarnation() uint64 { return uint64(time.Now().UnixNano()) }
