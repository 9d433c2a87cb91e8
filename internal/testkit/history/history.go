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

// History lists the operations of all clients, in the order of their start.
type History []Operation

// Dump writes one line of JSON for each operation.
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

// ByKey returns each key with its operations. The keys are sorted.
func (h History) ByKey() iter.Seq2[string, History] {
	return h.by(func(o Operation) string { return o.Key })
}

// ByClient returns each client with its operations. The clients are sorted by name.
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
