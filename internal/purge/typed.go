package purge

import (
	"cmp"
	"slices"
	"strings"
)

// Trimmed returns s without the white space that copying and pasting leaves around a text. A URL that really ends in a
// space must end in %20. A blank text stays, so that [Selector.Scopes] refuses it.
func (s Selector) Trimmed() Selector {
	s.URLs = slices.Clone(s.URLs)
	for i, text := range s.URLs {
		s.URLs[i] = trim(text)
	}
	s.Prefix = trim(s.Prefix)
	s.Groups = WithTrimmed(s.Groups)
	return s
}

// WithTrimmed returns names, and the trimmed form of each one that has white space around it. A purge covers both,
// because a tag or a group may really end in a space.
func WithTrimmed(names []string) []string {
	all := slices.Clone(names)
	for _, name := range names {
		if trimmed := trim(name); trimmed != name {
			all = append(all, trimmed)
		}
	}
	return all
}

func trim(text string) string { return cmp.Or(strings.TrimSpace(text), text) }
