//go:build !linux

package fabric

func driverErrors(string) map[string]uint64 { return map[string]uint64{} }
