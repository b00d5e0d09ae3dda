package crashnotice

import (
	"os"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// page is the memory that parent and child share. It begins with a struct robust_list_head, whose list has one entry.
// The list is not in the heap, because the OOM killer may take private memory away before the kernel reads the list.
type page struct {
	head  struct{ first, futexOffset, pending uintptr }
	entry uintptr // address of the next entry, which is the head
	futex atomic.Uint32
	ready atomic.Bool // whether the child has reached RunIfChild
}

const pageBytes = unsafe.Sizeof(page{})

// These are from linux/futex.h.
const (
	futexWait      = 0
	futexWaiters   = 1 << 31
	futexOwnerDied = 1 << 30
)

// newPage returns a page, and the file from which the child maps it.
func newPage() (*page, *os.File, error) {
	fd, err := unix.MemfdCreate(childName, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, os.NewSyscallError("memfd_create", err)
	}
	f := os.NewFile(uintptr(fd), childName)
	var p *page
	if err = f.Truncate(int64(pageBytes)); err == nil {
		p, err = mapPage(fd)
	}
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return p, f, nil
}

func mapPage(fd int) (*page, error) {
	p, err := unix.MmapPtr(fd, 0, nil, pageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return (*page)(p), os.NewSyscallError("mmap", err)
}

func (p *page) unmap() { unix.MunmapPtr(unsafe.Pointer(p), pageBytes) }

// hold makes the calling thread the owner of the futex. The goroutine must be locked to its thread until it has called
// release, which gives the thread the robust list of the C library back.
func (p *page) hold() (release func(), err error) {
	var previous, size uintptr
	_, _, errno := unix.Syscall(unix.SYS_GET_ROBUST_LIST, 0, uintptr(unsafe.Pointer(&previous)), uintptr(unsafe.Pointer(&size)))
	if errno != 0 {
		return nil, os.NewSyscallError("get_robust_list", errno)
	}
	head := uintptr(unsafe.Pointer(&p.head))
	p.head.first = uintptr(unsafe.Pointer(&p.entry))
	p.head.futexOffset = unsafe.Offsetof(p.futex) - unsafe.Offsetof(p.entry)
	p.entry = head
	p.futex.Store(uint32(unix.Gettid()) | futexWaiters)
	if _, _, errno := unix.Syscall(unix.SYS_SET_ROBUST_LIST, head, size, 0); errno != 0 {
		return nil, os.NewSyscallError("set_robust_list", errno)
	}
	return func() { unix.Syscall(unix.SYS_SET_ROBUST_LIST, previous, size, 0) }, nil
}

// awaitOwnerDeath sleeps until the thread that holds the futex has ended.
func (p *page) awaitOwnerDeath() error {
	for v := p.futex.Load(); v&futexOwnerDied == 0; v = p.futex.Load() {
		_, _, errno := unix.Syscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&p.futex)), futexWait, uintptr(v), 0, 0, 0)
		if errno != 0 && errno != unix.EAGAIN && errno != unix.EINTR {
			return os.NewSyscallError("futex", errno)
		}
	}
	return nil
}
