//go:build !linux

package linear

import "time"

// Now returns the time in ns, by a clock that all processes of a machine share.
func Now() int64 { return time.Now().UnixNano() }
