package journal

import (
	"io"
	"slices"
)

// Each start begins a log file, so a log can consist of more short files than a process may open. Entries and the
// reclaimer, which keep files open beyond their removal, therefore do that for only a few short ones. The reclaimer
// frees the others at once, and Entries copy them to memory.
//
// Opening them one at a time instead would let a compaction remove one during a backup. Merging them by a snapshot
// would not help a replica that crashes before it finishes one.
const (
	maxShortFiles  = 16
	shortFileBytes = 4 << 20
	// maxCopiedBytes limits the copies of one Entries; further files stay open. With the default settings, the whole log
	// of a small state is shorter.
	maxCopiedBytes = 256 << 20
)

func isShort(f file) bool {
	size, err := f.Size()
	return err == nil && size < shortFileBytes
}

// copyToMemory returns a copy of a file.
func copyToMemory(f file) (*memoryFile, error) {
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, size)
	n, err := f.ReadAt(b, 0)
	if err != nil && err != io.EOF { // a running replica may have cut off what followed the last record
		return nil, err
	}
	return &memoryFile{chunks: slices.Collect(slices.Chunk(b[:n], chunkBytes)), size: int64(n)}, nil
}
