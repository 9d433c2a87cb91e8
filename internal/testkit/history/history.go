package history

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
)

// History lists all clients' operations in invocation order.
type History []Operation

// Dump writes the operations as JSON lines.
func (h History) Dump(w io.Writer) error {
	buffered := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffered)
	for _, o := range h {
		if err := encoder.Encode(o); err != nil {
			return fmt.Errorf("dump operation %d: %w", o.ID, err)
		}
	}
	if err := buffered.Flush(); err != nil {
		return fmt.Errorf("dump the history: %w", err)
	}
	return nil
}

// ByKey groups the operations by key, in sorted order.
func (h History) ByKey() iter.Seq2[string, History] {
	return h.by(func(o Operation) string { return o.Key })
}

// ByClient groups the operations by client, in sorted order.
func (h History) ByClient() iter.Seq2[string, History] {
	return h.by(func(o Operation) string { return o.Client })
}

func (h History) by(name func(Operation) string) iter.Seq2[string, History] {
	return func(yield func(string, History) bool) {
		parts := map[string]History{}
		for _, o := range h {
			parts[name(o)] = append(parts[name(o)], o)
		}
		for _, name := range slices.Sorted(maps.Keys(parts)) {
			if !yield(name, parts[name]) {
				return
			}
		}
	}
}
