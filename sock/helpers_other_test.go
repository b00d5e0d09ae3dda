//go:build !linux

package sock

import "testing"

// openFiles does not work on this system.
func openFiles(*testing.T) int { return 0 }

const homeHost = "127.0.0.1"
