package rules

import "strings"

// set is a set of rules, identified by their positions in a list.
type set [MaxRules / 64]uint64

func (s *set) add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s *set) has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }

func (s *set) addAll(other *set) {
	for i := range s {
		s[i] |= other[i]
	}
}

func (s *set) intersects(other *set) bool {
	var common uint64
	for i := range s {
		common |= s[i] & other[i]
	}
	return common != 0
}

// folding maps each byte to a representative of the bytes that compare equal to it.
type folding [256]byte

// newFolding returns a folding that ignores ASCII case, and takes each byte of aliases for an underscore.
func newFolding(aliases string) *folding {
	var f folding
	for i := range f {
		switch c := byte(i); {
		case 'A' <= c && c <= 'Z':
			f[i] = c - 'A' + 'a'
		case strings.IndexByte(aliases, c) >= 0:
			f[i] = '_'
		default:
			f[i] = c
		}
	}
	return &f
}

var (
	foldCase   = newFolding("")
	foldName   = newFolding(". +[") // as PHP does in the names of cookies and parameters
	foldHeader = newFolding("-.")   // as CGI and PHP do
)

// matches reports whether s matches pattern, in which * stands for any number of bytes.
func (f *folding) matches(pattern, s string) bool {
	p, i, star, resume := 0, 0, -1, 0
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			p++
			if p == len(pattern) {
				return true
			}
			star, resume = p, i
		case p < len(pattern) && f[pattern[p]] == f[s[i]]:
			p, i = p+1, i+1
		case star >= 0:
			resume++
			p, i = star, resume
		default:
			return false
		}
	}
	return strings.TrimLeft(pattern[p:], "*") == ""
}

// pattern is one alternative of a condition or of a list of names.
type pattern struct {
	name, value string
	rule        int
	negated     bool // it is from unless or, in a list of names, from keep-query or keep-cookies
}

// hits holds the rules that have a matching pattern.
type hits struct{ plain, negated set }

// index finds the patterns that match a name. It files each under its literal prefix or, lacking one, its literal
// suffix, so that a lookup compares only those that are likely to match.
type index struct {
	fold           *folding
	prefix, suffix trie
	required       set  // rules that have a pattern that is not negated
	used           bool // there is at least one pattern
	hasValues      bool // some pattern restricts the value
}

type trie struct {
	edges    string // edges[i] leads to next[i]
	next     []*trie
	patterns []pattern
}

// maxDepth bounds the depth of a trie, and thereby its size.
const maxDepth = 32

func (t *trie) child(c byte) *trie {
	for i := range len(t.edges) {
		if t.edges[i] == c {
			return t.next[i]
		}
	}
	return nil
}

func (x *index) add(p pattern) {
	x.used = true
	if !p.negated {
		x.required.add(p.rule)
	}
	x.hasValues = x.hasValues || p.value != "*"
	t, at, step := &x.prefix, 0, 1
	if p.name[0] == '*' {
		t, at, step = &x.suffix, len(p.name)-1, -1
	}
	for depth := 0; depth < min(len(p.name), maxDepth) && p.name[at] != '*'; depth, at = depth+1, at+step {
		c := x.fold[p.name[at]]
		if t.child(c) == nil {
			t.edges = t.edges + string([]byte{c})
			t.next = append(t.next, new(trie))
		}
		t = t.child(c)
	}
	t.patterns = append(t.patterns, p)
}

// find adds to found the rules of all patterns that match name and value. It does not allocate.
func (x *index) find(name, value string, found *hits) {
	x.walk(&x.prefix, 0, 1, name, value, found)
	x.walk(&x.suffix, len(name)-1, -1, name, value, found)
}

func (x *index) walk(t *trie, at, step int, name, value string, found *hits) {
	for ; t != nil; at += step {
		for i := range t.patterns {
			switch p := &t.patterns[i]; {
			case !x.fold.matches(p.name, name) || !foldCase.matches(p.value, value):
			case p.negated:
				found.negated.add(p.rule)
			default:
				found.plain.add(p.rule)
			}
		}
		if at < 0 || at >= len(name) {
			return
		}
		t = t.child(x.fold[name[at]])
	}
}

// narrow removes from rules those whose condition is not met by found, and those whose exception is.
func (x *index) narrow(rules *set, found *hits) {
	for i := range rules {
		rules[i] &= (found.plain[i] | ^x.required[i]) &^ found.negated[i]
	}
}

// narrowBy is like narrow, for a condition on a single value.
func (x *index) narrowBy(rules *set, value string) {
	if x.used {
		var found hits
		x.find(value, "", &found)
		x.narrow(rules, &found)
	}
}
