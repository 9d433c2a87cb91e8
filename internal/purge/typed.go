package purge

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"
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

func trim(text string) string { return cmp.Or(strings.TrimFunc(text, isInvisible), text) }

// isInvisible reports whether r is white space, or a space without width, which chat programs add. Joiners do not
// count, because a Persian word may end in one.
func isInvisible(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' || r == '\ufeff' }

// secondTarget matches the start of another URL or path in a text.
var secondTarget = regexp.MustCompile(`\S[\s\p{Zs}]+(/|(?i:https?)://)`)

// CheckTyped returns [ErrSelector] if a URL or the prefix seems to be several, such as "/a /b". As one URL, that would
// match nothing.
func (s Selector) CheckTyped() error {
	for _, text := range append([]string{s.Prefix}, s.URLs...) {
		if secondTarget.MatchString(text) {
			return invalid("%.100q looks like several URLs; give each one by itself, or write a space as %%20", text)
		}
	}
	return nil
}
