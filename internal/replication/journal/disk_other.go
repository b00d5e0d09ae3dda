//go:build !linux

package journal

import "os"

func syncData(f *os.File) error { return f.Sync() }

func identify(string) (id fileID, ok bool) { return fileID{}, false }

func sharing(*os.File, uint64) (private, open bool) { return false, false }
