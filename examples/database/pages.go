package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	bolt "go.etcd.io/bbolt"
)

// This file checks the structure of a bbolt file. bbolt trusts it: a wrong entry in the free list makes a later commit
// overwrite rows, and a cycle of pages makes a cursor use up all memory. Tx.Check follows such a cycle, too, and must not
// run beside a writer.
//
// Numbers have the host's byte order. An element's offset leads from that element to its key, which its value follows.
//
//	page            id:8 kind:2 count:2 overflow:4 elements, or the ids of free pages
//	branch element  offset:4 keyBytes:4 child:8
//	leaf element    flags:4 offset:4 keyBytes:4 valueBytes:4
//	bucket's value  root:8 sequence:8, and a page if root is 0
const (
	headerBytes, elementBytes, bucketBytes = 16, 16, 16
	branchPage, leafPage, freeListPage     = 1, 2, 16
	bucketFlag                             = 1

	metaPages          = 2
	rootAt, freeListAt = 32, 48         // offsets in a meta page
	noFreeList         = math.MaxUint64 // as its id: bbolt finds the free pages when it opens the file
	longFreeList       = math.MaxUint16 // as its count: the true count precedes the ids
)

var native = binary.NativeEndian

// errUnwritable marks damage that leaves the rows readable. Copying them to a new file repairs it.
var errUnwritable = errors.New("writing would destroy rows")

// scope says which pages a check reads.
type scope int

const (
	allPages   scope = iota
	innerPages       // skips most leaves, and so about 99 % of the file
)

// pageChecker visits each page at most once, so a check ends whatever the damage.
type pageChecker struct {
	ctx        context.Context
	scope      scope
	file       *os.File
	pageBytes  int64
	claimed    []bool // by page id
	unwritable error  // damage that does not end the check
}

// checkPages checks that the pages of a view form a tree, and that none of them is listed as free.
func checkPages(ctx context.Context, view *bolt.Tx, s scope) error {
	f, err := os.Open(view.DB().Path())
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || info.Size() < view.Size() {
		return cmp.Or(err, errors.New(f.Name()+" is cut short"))
	}
	var meta firstPage // the meta pages in the file may be newer than the view
	if _, err := view.WriteTo(&meta); meta == nil {
		return err
	}
	c := pageChecker{ctx: ctx, scope: s, file: f, pageBytes: int64(len(meta))}
	c.claimed = make([]bool, view.Size()/c.pageBytes)
	if _, err := c.checkTree(native.Uint64(meta[rootAt:]), nil); err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}
	if err := c.checkFreeList(native.Uint64(meta[freeListAt:])); err != nil {
		c.unwritable = fmt.Errorf("the free list: %w", err)
	}
	if c.unwritable != nil {
		return fmt.Errorf("%s: %w: %w", f.Name(), errUnwritable, c.unwritable)
	}
	return nil
}

// firstPage keeps the first page that Tx.WriteTo writes, and stops it.
type firstPage []byte

func (p *firstPage) Write(b []byte) (int, error) {
	*p = bytes.Clone(b)
	return len(b), io.EOF
}

// page is a page with its overflow pages, or one inside the value of a small bucket.
type page struct {
	*io.SectionReader
	header []byte
}

func (p page) id() uint64       { return native.Uint64(p.header) }
func (p page) kind() uint16     { return native.Uint16(p.header[8:]) }
func (p page) count() int64     { return int64(native.Uint16(p.header[10:])) }
func (p page) overflow() uint64 { return uint64(native.Uint32(p.header[12:])) }
func (p page) malformed() error { return fmt.Errorf("page %d is malformed", p.id()) }

func readAt(r io.ReaderAt, at, n int64) ([]byte, error) {
	b := make([]byte, n)
	if _, err := io.ReadFull(io.NewSectionReader(r, at, n), b); err != nil {
		return nil, fmt.Errorf("reading a page: %w", err)
	}
	return b, nil
}

// claim notes the one use that a page may have.
func (c *pageChecker) claim(id uint64) error {
	if id < metaPages || id >= uint64(len(c.claimed)) {
		return fmt.Errorf("page %d is out of range", id)
	}
	if c.claimed[id] {
		return fmt.Errorf("page %d is used twice", id)
	}
	c.claimed[id] = true
	return nil
}

// visit claims a page and its overflow pages, and reads its header.
func (c *pageChecker) visit(id uint64) (p page, err error) {
	if err := cmp.Or(c.ctx.Err(), c.claim(id)); err != nil {
		return p, err
	}
	at := int64(id) * c.pageBytes
	p.header, err = readAt(c.file, at, headerBytes)
	if err != nil {
		return p, err
	}
	if p.id() != id {
		return p, fmt.Errorf("page %d has the id %d", id, p.id())
	}
	for i := range p.overflow() {
		if err := c.claim(id + 1 + i); err != nil {
			return p, err
		}
	}
	p.SectionReader = io.NewSectionReader(c.file, at, int64(1+p.overflow())*c.pageBytes)
	return p, nil
}

// element is an entry of a branch or of a leaf.
type element struct {
	keyAt, keyBytes, valueBytes int64
	child                       uint64
	isBucket                    bool
}

// elements returns the elements of p, if their keys and values follow each other within it.
func (p page) elements() ([]element, error) {
	isBranch := p.kind() == branchPage && p.count() > 0
	if !isBranch && p.kind() != leafPage {
		return nil, p.malformed()
	}
	table, err := readAt(p, headerBytes, p.count()*elementBytes)
	if err != nil {
		return nil, err
	}
	elements := make([]element, p.count())
	end := headerBytes + int64(len(table))
	for i := range p.count() {
		e, b := &elements[i], table[i*elementBytes:]
		if isBranch {
			e.child = native.Uint64(b[8:])
		} else {
			e.isBucket = native.Uint32(b)&bucketFlag != 0
			e.valueBytes = int64(native.Uint32(b[12:]))
			b = b[4:]
		}
		e.keyAt = headerBytes + i*elementBytes + int64(native.Uint32(b))
		e.keyBytes = int64(native.Uint32(b[4:]))
		if e.keyAt != end || e.keyBytes == 0 || e.keyBytes > bolt.MaxKeySize {
			return nil, p.malformed()
		}
		end += e.keyBytes + e.valueBytes
	}
	if end > p.Size() {
		return nil, p.malformed()
	}
	return elements, nil
}

// checkTree checks a page and all below it. key is what its parent has for it, or nil for the root of a bucket.
func (c *pageChecker) checkTree(id uint64, key []byte) (isLeaf bool, err error) {
	p, err := c.visit(id)
	if err != nil {
		return false, err
	}
	elements, err := p.elements()
	if err != nil {
		return false, err
	}
	if key != nil && len(elements) > 0 {
		first, err := readAt(p, elements[0].keyAt, elements[0].keyBytes)
		if err != nil {
			return false, err
		}
		if !bytes.Equal(first, key) { // a commit finds the parent's element by that key
			c.unwritable = fmt.Errorf("page %d begins with another key than its parent has", id)
		}
	}
	if p.kind() == leafPage {
		return true, c.checkBuckets(p, elements)
	}
	return false, c.checkChildren(p, elements)
}

func (c *pageChecker) checkChildren(branch page, elements []element) error {
	areLeaves := false // all leaves of a bucket have the same depth
	for _, e := range elements {
		if areLeaves && c.scope == innerPages {
			if err := c.claim(e.child); err != nil {
				return err
			}
			continue
		}
		key, err := readAt(branch, e.keyAt, e.keyBytes)
		if err == nil {
			areLeaves, err = c.checkTree(e.child, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *pageChecker) checkBuckets(leaf page, elements []element) error {
	for _, e := range elements {
		if !e.isBucket {
			continue
		}
		if err := c.checkBucket(io.NewSectionReader(leaf, e.keyAt+e.keyBytes, e.valueBytes)); err != nil {
			return fmt.Errorf("a bucket in page %d: %w", leaf.id(), err)
		}
	}
	return nil
}

func (c *pageChecker) checkBucket(value *io.SectionReader) error {
	b, err := readAt(value, 0, bucketBytes)
	if err != nil {
		return err
	}
	if root := native.Uint64(b); root != 0 {
		_, err := c.checkTree(root, nil)
		return err
	}
	p := page{SectionReader: io.NewSectionReader(value, bucketBytes, value.Size()-bucketBytes)}
	p.header, err = readAt(p, 0, headerBytes)
	if err != nil {
		return err
	}
	elements, err := p.elements()
	if err != nil || p.id() != 0 || p.kind() != leafPage {
		return cmp.Or(err, p.malformed())
	}
	return c.checkBuckets(p, elements)
}

func (c *pageChecker) checkFreeList(id uint64) error {
	if id == noFreeList {
		return nil
	}
	p, err := c.visit(id)
	if err != nil {
		return err
	}
	at, count := int64(headerBytes), uint64(p.count())
	if count == longFreeList {
		b, err := readAt(p, at, 8)
		if err != nil {
			return err
		}
		count = native.Uint64(b)
		at += 8
	}
	if p.kind() != freeListPage || count > uint64(len(c.claimed)) {
		return p.malformed()
	}
	ids, err := readAt(p, at, 8*int64(count))
	for ; err == nil && len(ids) > 0; ids = ids[8:] {
		err = c.claim(native.Uint64(ids))
	}
	return err
}
