//go:build !linux

package fabric

func stack(string) []string                 { return nil }
func queueDrops(string) uint64              { return 0 }
func driverErrors(string) map[string]uint64 { return map[string]uint64{} }
