package hosts

import (
	"bytes"
	"debug/elf"
	"os"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// Image is a program as it is sent to machines.
type Image struct {
	plain  []byte
	packed func() []byte // returns the executable compressed by gzip; nil if it is sent uncompressed
}

// fewCopies is the number of copies up to which, at 1 Gbit/s, sending a program uncompressed is faster than compressing it.
const fewCopies = 8

// ReadImage reads a program that will be sent to the given number of machines.
func ReadImage(path string, copies int) (*Image, error) {
	program, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	i := &Image{plain: strip(program)}
	if copies > fewCopies {
		i.packed = sync.OnceValue(func() []byte { return pack(i.plain) })
	}
	return i, nil
}

// strip cuts off what the kernel does not load, such as symbols for debuggers. It returns other files
// than those of ELF as they are.
func strip(program []byte) []byte {
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil || len(f.Progs) == 0 {
		return program
	}
	end := uint64(0)
	for _, p := range f.Progs {
		end = max(end, p.Off+p.Filesz)
	}
	// The header must not point to the table of sections any more: e_shoff, e_shnum and e_shstrndx.
	if f.Class == elf.ELFCLASS64 {
		clear(program[40:48])
		clear(program[60:64])
	} else {
		clear(program[32:36])
		clear(program[48:52])
	}
	return program[:min(end, uint64(len(program)))]
}

func pack(program []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write(program) // writes to memory do not fail
	w.Close()
	return packed.Bytes()
}
