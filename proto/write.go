package proto

import "fmt"

// MaxWrites is the number of recent writes that a record lists. After an ambiguous store error, a writer rereads the
// record and looks for its own write, which other nodes may have overwritten since. Only each node's latest write is
// listed, so frequent writes by a few nodes cannot evict it.
const MaxWrites = 16

// Write identifies one write of a record. A writer never uses a version twice.
type Write struct {
	Version Version
	Writer  uint64
}

// remember returns a copy of writes in which w replaces its writer's previous entry.
func remember(writes []Write, w Write) []Write {
	next := make([]Write, 0, len(writes)+1)
	for _, known := range writes {
		if known.Writer != w.Writer {
			next = append(next, known)
		}
	}
	if len(next) == MaxWrites {
		next = next[1:]
	}
	return append(next, w)
}

func (e *encoder) writes(writes []Write) {
	e.array(2 * len(writes))
	for _, w := range writes {
		e.version(w.Version)
		e.uint(w.Writer)
	}
}

func (d *decoder) writes() []Write {
	n := d.array(0)
	if n%2 != 0 || n > 2*MaxWrites {
		d.fail(fmt.Errorf("%w: list of writes of length %d", ErrCorrupt, n))
		return nil
	}
	writes := make([]Write, 0, n/2)
	for range n / 2 {
		writes = append(writes, Write{Version: d.version(), Writer: d.uint()})
	}
	return writes
}
