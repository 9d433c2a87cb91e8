package script

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// classes maps the letter of a Lua character class, such as the d in %d, to its POSIX class name.
var classes = map[byte]string{
	'a': "alpha", 'c': "cntrl", 'd': "digit", 'l': "lower",
	'p': "punct", 's': "space", 'u': "upper", 'w': "alnum", 'x': "xdigit",
}

// quantifiers maps Lua's repetition operators to those of regexp.
var quantifiers = map[byte]string{'*': "*", '+': "+", '-': "*?", '?': "?"}

// pattern is a compiled Lua pattern.
type pattern struct {
	*regexp.Regexp
	positions []bool // for each capture, whether it is a position capture, written ()
	anchored  bool
}

// compilePattern translates a Lua pattern to a regular expression, which matches in linear time. %b, %f and
// back-references are not supported.
func compilePattern(text string) (*pattern, error) {
	p := &pattern{}
	expression := []string{"(?s)"}
	if text, p.anchored = strings.CutPrefix(text, "^"); p.anchored {
		expression = append(expression, `\A`)
	}
	for text != "" {
		part, rest := text[:1], text[1:]
		switch {
		case text == "$":
			part = `\z`
		case part == "(":
			p.positions = append(p.positions, strings.HasPrefix(rest, ")"))
		case part != ")":
			var err error
			if part, rest, err = patternItem(text); err != nil {
				return nil, err
			}
			if rest != "" && quantifiers[rest[0]] != "" {
				part, rest = part+quantifiers[rest[0]], rest[1:]
			}
		}
		expression, text = append(expression, part), rest
	}
	var err error
	if p.Regexp, err = regexp.Compile(strings.Join(expression, "")); err != nil {
		return nil, fmt.Errorf("malformed pattern: %w", err)
	}
	return p, nil
}

// patternItem translates the single-character item that text starts with: a literal, a class or a set.
func patternItem(text string) (item, rest string, err error) {
	switch text[0] {
	case '.':
		return ".", text[1:], nil
	case '[':
		return patternSet(text[1:])
	}
	item, rest, err = patternMember(text)
	return "[" + item + "]", rest, err
}

// patternSet translates a set. text starts after the opening bracket.
func patternSet(text string) (set, rest string, err error) {
	set = "["
	text, negated := strings.CutPrefix(text, "^")
	if negated {
		set = "[^"
	}
	for text != "" {
		var member string
		if len(text) > 2 && text[0] != '%' && text[1] == '-' && text[2] != ']' {
			member, text = quoted(text[0])+"-"+quoted(text[2]), text[3:]
		} else if member, text, err = patternMember(text); err != nil {
			return "", "", err
		}
		set += member
		if rest, closed := strings.CutPrefix(text, "]"); closed { // a bracket in first place is a literal
			return set + "]", rest, nil
		}
	}
	return "", "", errors.New("malformed pattern (missing ']')")
}

// patternMember translates the literal or the escape that text starts with, for use in a set.
func patternMember(text string) (member, rest string, err error) {
	if text[0] != '%' {
		return quoted(text[0]), text[1:], nil
	}
	if text == "%" {
		return "", "", errors.New("malformed pattern (ends with '%')")
	}
	c, rest := text[1], text[2:]
	switch class, known := classes[c|0x20]; {
	case known && c >= 'a':
		return "[:" + class + ":]", rest, nil
	case known: // in uppercase
		return "[:^" + class + ":]", rest, nil
	case c == 'z':
		return `\x00`, rest, nil
	case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z':
		return "", "", fmt.Errorf("%%%c is not supported in patterns", c)
	default:
		return quoted(c), rest, nil
	}
}

func quoted(c byte) string { return fmt.Sprintf(`\x{%x}`, c) }

// widen converts each byte of text to a rune, because Lua matches bytes whereas regexp matches runes.
func widen(text string) string {
	if !strings.ContainsFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }) {
		return text
	}
	wide := make([]rune, len(text))
	for i := range wide {
		wide[i] = rune(text[i])
	}
	return string(wide)
}

// find returns the byte offsets of the first match at or after from, or nil.
func (p *pattern) find(l *lua.LState, text string, from int) []int {
	if from > len(text) {
		return nil
	}
	work(l, (len(text)-from)/8+10)
	wide := widen(text[from:])
	found := p.FindStringSubmatchIndex(wide)
	for i, at := range found {
		if at >= 0 {
			if len(wide) != len(text)-from {
				at = utf8.RuneCountInString(wide[:at])
			}
			found[i] = at + from
		}
	}
	return found
}

// capture returns the text of a match's capture number i. Capture 0 is the whole match.
func capture(text string, found []int, i int) string {
	return text[max(found[2*i], 0):max(found[2*i+1], 0)]
}

// after returns the offset at which the search continues after a match. It skips a byte after an empty match.
func after(found []int) int { return max(found[1], found[0]+1) }

// captures pushes the captures of a match, or the whole match if there are none, or nil if nothing matched.
func (p *pattern) captures(l *lua.LState, text string, found []int) int {
	if found == nil {
		return push(l, lua.LNil)
	}
	if len(p.positions) == 0 {
		return push(l, lua.LString(capture(text, found, 0)))
	}
	for i, isPosition := range p.positions {
		if isPosition {
			l.Push(lua.LNumber(found[2*i+2] + 1))
		} else {
			l.Push(lua.LString(capture(text, found, i+1)))
		}
	}
	return len(p.positions)
}

// checkPattern compiles the second argument of a string function.
func checkPattern(l *lua.LState) *pattern {
	text := l.CheckString(2)
	Spend(l, 100*len(text))
	p, err := compilePattern(text)
	if err != nil {
		l.RaiseError("%v", err)
	}
	return p
}

// start returns the offset at which string.find and string.match begin searching. It may be past the end of text.
func start(l *lua.LState, text string) int {
	from := l.OptInt(3, 1)
	if from < 0 {
		from += len(text) + 1
	}
	return max(from, 1) - 1
}

func find(l *lua.LState) int {
	text := l.CheckString(1)
	from := start(l, text)
	if from > len(text) {
		return push(l, lua.LNil)
	}
	if what := l.CheckString(2); l.ToBool(4) || !strings.ContainsAny(what, "^$*+?.([%-") {
		if at := strings.Index(text[from:], what); at >= 0 {
			return push(l, lua.LNumber(from+at+1), lua.LNumber(from+at+len(what)))
		}
		return push(l, lua.LNil)
	}
	p := checkPattern(l)
	found := p.find(l, text, from)
	if found == nil {
		return push(l, lua.LNil)
	}
	results := push(l, lua.LNumber(found[0]+1), lua.LNumber(found[1]))
	if len(p.positions) > 0 {
		results += p.captures(l, text, found)
	}
	return results
}

func match(l *lua.LState) int {
	text := l.CheckString(1)
	from := start(l, text)
	if from > len(text) {
		return push(l, lua.LNil)
	}
	p := checkPattern(l)
	return p.captures(l, text, p.find(l, text, from))
}

func gmatch(l *lua.LState) int {
	text, p, from := l.CheckString(1), checkPattern(l), 0
	return push(l, l.NewFunction(func(l *lua.LState) int {
		found := p.find(l, text, from)
		if from = len(text) + 1; found != nil {
			from = after(found)
		}
		return p.captures(l, text, found)
	}))
}

func gsub(l *lua.LState) int {
	text, p, most := l.CheckString(1), checkPattern(l), l.OptInt(4, lua.MaxArrayIndex)
	if p.anchored {
		most = min(most, 1)
	}
	changed := builder{l: l}
	count, done := 0, 0
	for from := 0; count < most; count++ {
		found := p.find(l, text, from)
		if found == nil {
			break
		}
		changed.write(text[done:found[0]])
		changed.write(p.replacement(l, text, found))
		done, from = found[1], after(found)
	}
	changed.write(text[done:])
	return push(l, lua.LString(changed.String()), lua.LNumber(count))
}

// replacement returns the substitution for a match, according to gsub's third argument: a string, table or function.
func (p *pattern) replacement(l *lua.LState, text string, found []int) string {
	var made lua.LValue
	top := l.GetTop()
	defer l.SetTop(top)
	switch by := l.Get(3).(type) {
	case lua.LString, lua.LNumber:
		return p.expand(l, lua.LVAsString(by), text, found)
	case *lua.LTable:
		p.captures(l, text, found)
		made = l.GetTable(by, l.Get(top+1))
	case *lua.LFunction:
		l.Push(by)
		l.Call(p.captures(l, text, found), 1)
		made = l.Get(-1)
	default:
		l.ArgError(3, "string/function/table expected")
	}
	if lua.LVIsFalse(made) {
		return capture(text, found, 0)
	}
	return lua.LVAsString(made)
}

// expand substitutes the captures for %0 through %9.
func (p *pattern) expand(l *lua.LState, form, text string, found []int) string {
	made := builder{l: l}
	for {
		plain, rest, _ := strings.Cut(form, "%")
		made.write(plain)
		if rest == "" {
			return made.String()
		}
		form = rest[1:]
		switch i := int(rest[0]) - '0'; {
		case i < 0 || i > 9:
			made.write(rest[:1])
		case i > max(len(p.positions), 1):
			l.RaiseError("invalid capture index")
		default: // without captures, %1 is the whole match
			made.write(capture(text, found, min(i, len(p.positions))))
		}
	}
}
