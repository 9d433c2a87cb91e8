package embedded

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The layout of a bbolt file, from go.etcd.io/bbolt/internal/common.
const (
	pageHeaderBytes   = 16 // ID (8), flags (2), count (2), overflow (4)
	elementBytes      = 16 // branch: position (4), key size (4), page (8); leaf: flags, position, key size, value size
	bucketHeaderBytes = 16 // root page (8), sequence (8); a root of 0 means that an inline page follows
	branchPage        = 1
	leafPage          = 2
	maxTreeDepth      = 64
)

// pageChecker validates the B+trees in a bbolt file. bbolt trusts its memory map, so a corrupt page makes it fault,
// loop or exhaust the memory. That includes Tx.Check, which does so in goroutines that the caller cannot recover.
type pageChecker struct {
	file     io.ReaderAt
	pageSize uint64
	reached  []bool // by page ID
}

// tree is the state of an in-order traversal of one bucket.
type tree struct {
	top   bool   // the root bucket, whose values are buckets. etcd does not nest them further
	last  []byte // the previous key
	floor []byte // the branch key above the next leaf
}

// checkPages returns an error unless bbolt can safely read the file of size bytes, from its root bucket at page root.
func checkPages(file io.ReaderAt, size int64, pageSize int, root uint64) error {
	c := pageChecker{file: file, pageSize: uint64(pageSize), reached: make([]bool, size/int64(pageSize))}
	return c.page(root, &tree{top: true}, 0)
}

func (c *pageChecker) page(id uint64, t *tree, depth int) error {
	pages := uint64(len(c.reached))
	if id < 2 || id >= pages || depth > maxTreeDepth {
		return fmt.Errorf("invalid reference to page %d", id)
	}
	page := make([]byte, c.pageSize)
	if _, err := c.file.ReadAt(page, int64(id*c.pageSize)); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	overflow := uint64(binary.NativeEndian.Uint32(page[12:]))
	if binary.NativeEndian.Uint64(page) != id || id+overflow >= pages {
		return fmt.Errorf("page %d has an invalid header", id)
	}
	for i := id; i <= id+overflow; i++ {
		if c.reached[i] {
			return fmt.Errorf("page %d is referenced twice", i)
		}
		c.reached[i] = true
	}
	if overflow > 0 {
		page = make([]byte, (1+overflow)*c.pageSize)
		if _, err := c.file.ReadAt(page, int64(id*c.pageSize)); err != nil {
			return fmt.Errorf("page %d: %w", id, err)
		}
	}
	if err := c.elements(page, t, depth); err != nil {
		return fmt.Errorf("page %d: %w", id, err)
	}
	return nil
}

func (c *pageChecker) elements(page []byte, t *tree, depth int) error {
	flags := binary.NativeEndian.Uint16(page[8:])
	count := uint64(binary.NativeEndian.Uint16(page[10:]))
	next := pageHeaderBytes + count*elementBytes // bbolt writes keys and values after the elements, without gaps
	if flags != leafPage && (flags != branchPage || count == 0) || next > uint64(len(page)) {
		return errors.New("invalid type or element count")
	}
	for i := range count {
		at := pageHeaderBytes + i*elementBytes
		field := func(n uint64) uint64 { return uint64(binary.NativeEndian.Uint32(page[at+4*n:])) }
		position := field(0)
		keySize := field(1)
		valueSize := uint64(0)
		if flags == leafPage {
			position = field(1)
			keySize = field(2)
			valueSize = field(3)
		}
		end := next + keySize + valueSize
		if at+position != next || keySize == 0 || end > uint64(len(page)) {
			return fmt.Errorf("element %d is out of place", i)
		}
		key, value := page[next:next+keySize], page[next+keySize:end]
		if bytes.Compare(key, t.last) <= 0 || bytes.Compare(key, t.floor) < 0 {
			return fmt.Errorf("element %d is out of order", i)
		}
		next = end
		var err error
		switch {
		case flags == branchPage:
			t.floor = key
			err = c.page(binary.NativeEndian.Uint64(page[at+8:]), t, depth+1)
		case t.top && field(0) == 1:
			t.last = key
			err = c.bucket(value, depth+1)
		case !t.top && field(0) == 0:
			t.last = key
		default:
			err = fmt.Errorf("element %d has invalid flags", i)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *pageChecker) bucket(value []byte, depth int) error {
	if len(value) >= bucketHeaderBytes {
		if root := binary.NativeEndian.Uint64(value); root != 0 {
			return c.page(root, &tree{}, depth)
		}
		inline := value[bucketHeaderBytes:]
		if len(inline) >= pageHeaderBytes && binary.NativeEndian.Uint16(inline[8:]) == leafPage {
			return c.elements(inline, &tree{}, depth)
		}
	}
	return errors.New("invalid bucket")
}
