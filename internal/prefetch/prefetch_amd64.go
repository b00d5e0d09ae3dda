package prefetch

// Bytes begins to load b. It does not access b, so other goroutines may.
//
//go:noescape
func Bytes(b []byte)
