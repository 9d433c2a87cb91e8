package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	maxCaptures = 32 // as in Lua
	// maxBacktrack limits the matcher's recursion, which deepens with each capture and repetition in the pattern.
	maxBacktrack = 1000
	// noMatch is returned in place of an offset.
	noMatch = -1
)

// Special values of span.end.
const (
	unclosed = -1
	position = -2 // the capture (), which yields its offset
)

// span is a part of the subject, as byte offsets.
type span struct{ start, end int }

// matcher matches a Lua pattern (Lua 5.1 Reference Manual, section 5.4.1) by backtracking. That can take exponential
// time, as it does in Lua, so every step checks the script's budget.
type matcher struct {
	l        *lua.LState
	budget   *budget
	subject  string
	pattern  string
	anchored bool

	whole    span // of the last match
	captures []span
	depth    int
}

// newMatcher returns a matcher for the first two arguments of a string function.
func newMatcher(l *lua.LState) *matcher {
	m := &matcher{l: l, budget: budgetOf(l), subject: l.CheckString(1)}
	m.pattern, m.anchored = strings.CutPrefix(l.CheckString(2), "^")
	return m
}

// find looks for the first match at or after the offset from.
func (m *matcher) find(from int) bool {
	for at := from; at <= len(m.subject); at++ {
		m.captures = m.captures[:0]
		if end := m.try(at, m.pattern); end != noMatch {
			m.whole = span{at, end}
			return true
		}
		if m.anchored {
			break
		}
	}
	return false
}

// after returns the offset at which the search continues after a match. It skips a byte after an empty match.
func (m *matcher) after() int { return max(m.whole.end, m.whole.start+1) }

// try matches pattern at an offset of the subject, and returns the end of the match.
func (m *matcher) try(at int, pattern string) int {
	m.depth++
	if m.depth > maxBacktrack {
		m.l.RaiseError("pattern too complex")
	}
	for at != noMatch && pattern != "" {
		m.budget.check()
		at, pattern = m.step(at, pattern)
	}
	m.depth--
	return at
}

// step matches the first item of pattern, or all of it if that item may have to backtrack. It returns the new offset
// and the rest of the pattern.
func (m *matcher) step(at int, pattern string) (end int, rest string) {
	switch {
	case strings.HasPrefix(pattern, "()"):
		return m.open(span{at, position}, pattern[2:]), ""
	case pattern[0] == '(':
		return m.open(span{at, unclosed}, pattern[1:]), ""
	case pattern[0] == ')':
		return m.close(at, pattern[1:]), ""
	case pattern == "$":
		return matchIf(at == len(m.subject), at), ""
	case strings.HasPrefix(pattern, "%b"):
		if len(pattern) < 4 {
			m.l.RaiseError("unbalanced pattern")
		}
		return m.balanced(at, pattern[2], pattern[3]), pattern[4:]
	case strings.HasPrefix(pattern, "%f"):
		if !strings.HasPrefix(pattern, "%f[") {
			m.l.RaiseError("missing '[' after '%%f' in pattern")
		}
		set, rest := m.cutClass(pattern[2:])
		return matchIf(!inClass(m.byteAt(at-1), set) && inClass(m.byteAt(at), set), at), rest
	case pattern[0] == '%' && len(pattern) > 1 && isDigit(pattern[1]):
		return m.backReference(at, int(pattern[1])-'1'), pattern[2:]
	}
	class, rest := m.cutClass(pattern)
	if rest != "" && strings.IndexByte("*+-?", rest[0]) >= 0 {
		return m.repeat(at, class, rest[0], rest[1:]), ""
	}
	return matchIf(m.accepts(at, class), at+1), rest
}

func matchIf(matches bool, end int) int {
	if matches {
		return end
	}
	return noMatch
}

// byteAt returns a byte of the subject, or zero outside it.
func (m *matcher) byteAt(at int) byte {
	if at < 0 || at >= len(m.subject) {
		return 0
	}
	return m.subject[at]
}

func (m *matcher) accepts(at int, class string) bool {
	m.budget.check()
	return at < len(m.subject) && inClass(m.subject[at], class)
}

// repeat matches a class with a repetition operator, and then the rest of the pattern.
func (m *matcher) repeat(at int, class string, operator byte, rest string) int {
	if operator == '-' { // as few as possible
		for ; ; at++ {
			if end := m.try(at, rest); end != noMatch || !m.accepts(at, class) {
				return end
			}
		}
	}
	count, least := 0, 0
	if operator == '+' {
		least = 1
	}
	for (operator != '?' || count == 0) && m.accepts(at+count, class) {
		count++
	}
	for ; count >= least; count-- {
		if end := m.try(at+count, rest); end != noMatch {
			return end
		}
	}
	return noMatch
}

// open starts a capture and matches the rest of the pattern.
func (m *matcher) open(capture span, rest string) int {
	if len(m.captures) == maxCaptures {
		m.l.RaiseError("too many captures")
	}
	m.captures = append(m.captures, capture)
	end := m.try(capture.start, rest)
	if end == noMatch {
		m.captures = m.captures[:len(m.captures)-1]
	}
	return end
}

// close ends the innermost unclosed capture and matches the rest of the pattern.
func (m *matcher) close(at int, rest string) int {
	i := len(m.captures) - 1
	for i >= 0 && m.captures[i].end != unclosed {
		i--
	}
	if i < 0 {
		m.l.RaiseError("invalid pattern capture")
	}
	m.captures[i].end = at
	end := m.try(at, rest)
	if end == noMatch {
		m.captures[i].end = unclosed
	}
	return end
}

// balanced matches the item %bxy.
func (m *matcher) balanced(at int, opening, closing byte) int {
	if at >= len(m.subject) || m.subject[at] != opening {
		return noMatch
	}
	for i, depth := at+1, 1; i < len(m.subject); i++ {
		switch m.subject[i] {
		case closing:
			depth--
			if depth == 0 {
				return i + 1
			}
		case opening:
			depth++
		}
	}
	return noMatch
}

// backReference matches the text of the capture with index i.
func (m *matcher) backReference(at, i int) int {
	if i < 0 || i >= len(m.captures) || m.captures[i].end == unclosed {
		m.l.RaiseError("invalid capture index")
	}
	c := m.captures[i]
	return matchIf(c.end != position && strings.HasPrefix(m.subject[at:], m.subject[c.start:c.end]), at+c.end-c.start)
}

// cutClass splits pattern after its first character class: a literal, a dot, an escape or a set.
func (m *matcher) cutClass(pattern string) (class, rest string) {
	end := 1
	switch pattern[0] {
	case '%':
		end = 2
		if len(pattern) < end {
			m.l.RaiseError("malformed pattern (ends with '%%')")
		}
	case '[':
		if strings.HasPrefix(pattern, "[^") {
			end++
		}
		for first := end; end < len(pattern) && (pattern[end] != ']' || end == first); end++ {
			if pattern[end] == '%' {
				end++
			}
		}
		end++
		if len(pattern) < end {
			m.l.RaiseError("malformed pattern (missing ']')")
		}
	}
	return pattern[:end], pattern[end:]
}

// inClass reports whether c belongs to a class returned by cutClass.
func inClass(c byte, class string) bool {
	switch class[0] {
	case '.':
		return true
	case '%':
		return inEscape(c, class[1])
	case '[':
		members, negated := strings.CutPrefix(class[1:len(class)-1], "^")
		return inSet(c, members) != negated
	}
	return c == class[0]
}

func inSet(c byte, members string) (found bool) {
	for members != "" && !found {
		switch {
		case members[0] == '%' && len(members) > 1:
			found = inEscape(c, members[1])
			members = members[2:]
		case len(members) > 2 && members[1] == '-':
			found, members = members[0] <= c && c <= members[2], members[3:]
		default:
			found, members = c == members[0], members[1:]
		}
	}
	return found
}

// inEscape reports whether c matches a percent sign followed by name, in the C locale.
func inEscape(c, name byte) (found bool) {
	switch toLower(name) {
	case 'a':
		found = isLower(toLower(c))
	case 'c':
		found = c < ' ' || c == 0x7f
	case 'd':
		found = isDigit(c)
	case 'l':
		found = isLower(c)
	case 'p':
		found = c > ' ' && c < 0x7f && !inEscape(c, 'w')
	case 's':
		found = c == ' ' || c >= '\t' && c <= '\r'
	case 'u':
		found = isUpper(c)
	case 'w':
		found = isDigit(c) || isLower(toLower(c))
	case 'x':
		found = isDigit(c) || toLower(c) >= 'a' && toLower(c) <= 'f'
	case 'z':
		found = c == 0
	default:
		return c == name
	}
	return found != isUpper(name)
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
func isLower(c byte) bool { return c >= 'a' && c <= 'z' }
func isUpper(c byte) bool { return c >= 'A' && c <= 'Z' }

func toLower(c byte) byte {
	if isUpper(c) {
		return c - 'A' + 'a'
	}
	return c
}

func toUpper(c byte) byte {
	if isLower(c) {
		return c - 'a' + 'A'
	}
	return c
}
