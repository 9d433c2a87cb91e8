package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// UnsupportedCommands lists the most frequent unsupported Redis commands with their counts, or is empty.
func (s Summary) UnsupportedCommands() string {
	const most = 8
	names := slices.SortedFunc(maps.Keys(s.Unsupported), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.Unsupported[b], s.Unsupported[a]), cmp.Compare(a, b))
	})
	var shown []string
	for _, name := range names[:min(len(names), most)] {
		shown = append(shown, fmt.Sprintf("%s (%d)", name, s.Unsupported[name]))
	}
	if len(names) > most {
		shown = append(shown, fmt.Sprintf("%d more", len(names)-most))
	}
	return enumerate(shown)
}
