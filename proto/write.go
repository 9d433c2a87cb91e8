package proto

// MaxWrites is the number of recent writes that a record lists. After an ambiguous store error, a writer rereads the
// record and looks for its own write, which other nodes may have overwritten since. Only each node's latest write is
// listed, so frequent writes by a few nodes cannot evict it.
const MaxWrites = 16

// Write identifies one write of a record. A writer never uses a version twice.
type Write struct {
	Version Version
	Writer  uint64
}

// Remember returns a copy of writes in which w replaces its writer's previous entry.
func Remember(writes []Write, w Write) []Write {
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

// Writes codes a record's list of recent writes.
func (c *Codec) Writes(all *[]Write) {
	List(c, all, 2, func(c *Codec, w *Write) {
		c.Version(&w.Version)
		c.Uint(&w.Writer)
	})
	if c.decoding && len(*all) > MaxWrites {
		c.corrupt("list of %d writes", len(*all))
	}
}
