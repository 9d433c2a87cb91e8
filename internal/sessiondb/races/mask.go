package races

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file replaces the tokens and IDs in paths and attribute names with a wildcard.
//
// Package redact would not do. It keeps masked texts apart, whereas /item/7 and /item/8 must become one route. It also
// masks identifiers such as "accessTokenExpiry", which an operator needs in order to find the code that races.

const (
	wildcard      = "*"
	maxText       = 160 // bytes of a name or path
	maxLabel      = 20  // bytes of a framework's name or a method
	maxWord       = 19  // letters in a row, if all have the same case
	maxConsonants = 6   // likewise; "csrftoken" has five

	lowercase = "abcdefghijklmnopqrstuvwxyz"
	uppercase = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	digits    = "0123456789"
)

// MaskRoute returns a route that is safe to show, and that keeps none of the request's memory alive.
func MaskRoute(r Route) (masked Route) {
	masked.Unlockable = r.Unlockable
	if len(r.Framework) <= maxLabel && consistsOf(r.Framework, lowercase+"-") {
		masked.Framework = strings.Clone(r.Framework)
	}
	if len(r.Method) <= maxLabel && consistsOf(r.Method, uppercase) {
		masked.Method = strings.Clone(r.Method)
	}
	if strings.HasPrefix(r.Path, "/") {
		masked.Path = maskPath(r.Path)
	}
	return masked
}

// maskPath masks each segment that has a token. It drops the query, and parameters such as ";jsessionid=".
func maskPath(path string) string {
	var masked strings.Builder
	masked.Grow(min(len(path), maxText))
	for segment := range strings.SplitSeq(path[1:], "/") {
		segment, _, hasQuery := strings.Cut(segment, "?")
		segment, _, _ = strings.Cut(segment, ";")
		if masked.Len()+len(segment) > maxText {
			return masked.String() + "/" + wildcard
		}
		if beforeToken(segment) < len(segment) || strings.HasSuffix(segment, "(") { // as in Django's (?P<id>…)
			segment = wildcard
		}
		masked.WriteByte('/')
		masked.WriteString(segment)
		if hasQuery {
			break
		}
	}
	return masked.String()
}

// ParameterNames returns the sorted names in a query, as one text.
func ParameterNames(query string) string {
	if query == "" {
		return ""
	}
	names := strings.Split(query[:min(len(query), maxText)], "&")
	for i, parameter := range names {
		names[i], _, _ = strings.Cut(parameter, "=")
	}
	slices.Sort(names)
	return "?" + strings.Join(slices.Compact(names), "&")
}

// MaskName returns an attribute's name as it may appear in a log or an error. Some libraries put a token into the name,
// so "*" replaces everything from the first token on.
func MaskName(name string) string {
	if safe := beforeToken(name[:min(len(name), maxText)]); safe < len(name) {
		return name[:safe] + wildcard
	}
	return strings.Clone(name)
}

// beforeToken returns the length of the part of text that precedes any token, mail address, percent-encoding or
// unprintable character.
func beforeToken(text string) int {
	if i := strings.IndexFunc(text, unprintable); i >= 0 {
		text = text[:i]
	}
	if i := strings.IndexAny(text, "@%"); i >= 0 {
		text = strings.TrimRight(text[:i], lowercase+uppercase+digits+".+_-")
	}
	for run := range strings.FieldsFuncSeq(text, endsRun) {
		if isToken(run) {
			// Keep the words that label the token, as in "state_google_".
			rest := strings.TrimLeft(run, lowercase+"_-")
			label := strings.TrimRight(run[:len(run)-len(rest)], lowercase)
			if isToken(label) {
				label = ""
			}
			return strings.Index(text, run) + len(label)
		}
	}
	return len(text)
}

func unprintable(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }

// endsRun reports whether r is in no Base64 alphabet.
func endsRun(r rune) bool { return !strings.ContainsRune(lowercase+uppercase+digits+"+/_-", r) }

// isToken reports whether a run of characters looks random or like an ID, rather than like a programmer's name.
func isToken(run string) bool {
	var longest int
	for word := range strings.FieldsFuncSeq(run, unicode.IsPunct) {
		if consistsOf(word, digits) {
			return true
		}
		longest = max(longest, len(word))
	}
	lower := count(run, unicode.IsLower)
	upper := count(run, unicode.IsUpper)
	numerals := count(run, unicode.IsDigit)
	switch {
	case numerals > 2: // more than in "oauth2" or "i18n"
		return true
	case lower == 0 || upper == 0:
		return longest > maxWord || unpronounceable(run)
	}
	// Most of a name in camel case is lowercase, unless it is as short as "userUUID".
	return upper+2*numerals > max(len(run)/4, 4)
}

func unpronounceable(run string) bool {
	separates := func(r rune) bool { return strings.ContainsRune("aeiouyAEIOUY_-/", r) }
	for consonants := range strings.FieldsFuncSeq(run, separates) {
		if len(consonants) > maxConsonants {
			return true
		}
	}
	return false
}

func count(text string, matches func(rune) bool) (n int) {
	for _, r := range text {
		if matches(r) {
			n++
		}
	}
	return n
}

func consistsOf(text, alphabet string) bool { return strings.Trim(text, alphabet) == "" }
