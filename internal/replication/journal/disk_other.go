//go:build !linux

package journal

import "os"

func syncData(f *os.File) error { return f.Sync() }

func surelySame(*os.File) bool { return false }

func sharing(*os.File, uint64) (private, open bool) { return false, false }
