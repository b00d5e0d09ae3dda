//go:build !linux

package fleet

func driver(string) string { return "" }
