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

func (c *codec) writes(all *[]Write) {
	list(c, all, 2, func(c *codec, w *Write) {
		c.version(&w.Version)
		c.uint(&w.Writer)
	})
	if c.decoding && len(*all) > MaxWrites {
		c.corrupt("list of %d writes", len(*all))
	}
}
