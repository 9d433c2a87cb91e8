package script

import (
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

// pattern is a compiled Lua pattern.
type pattern struct {
	*regexp.Regexp
	positions []bool // marks the position captures, written ()
	anchored  bool
}

// compilePattern translates a Lua pattern to a regular expression, which matches in linear time. %b, %f and
// back-references are not supported.
func compilePattern(text string) (*pattern, error) {
	p := &pattern{}
	expression := strings.Builder{}
	expression.WriteString("(?s)")
	if text, p.anchored = strings.CutPrefix(text, "^"); p.anchored {
		expression.WriteString(`\A`)
	}
	for i := 0; i < len(text); {
		switch c := text[i]; {
		case c == '$' && i == len(text)-1:
			expression.WriteString(`\z`)
			i++
			continue
		case c == '(':
			p.positions = append(p.positions, strings.HasPrefix(text[i:], "()"))
			expression.WriteByte('(')
			i++
			continue
		case c == ')':
			expression.WriteByte(')')
			i++
			continue
		}
		item, next, err := patternItem(text, i)
		if err != nil {
			return nil, err
		}
		expression.WriteString(item)
		if i = next; i < len(text) {
			if times, is := map[byte]string{'*': "*", '+': "+", '-': "*?", '?': "?"}[text[i]]; is {
				expression.WriteString(times)
				i++
			}
		}
	}
	var err error
	if p.Regexp, err = regexp.Compile(expression.String()); err != nil {
		return nil, fmt.Errorf("malformed pattern: %w", err)
	}
	return p, nil
}

// patternItem translates a single-character item: a literal, a class or a set.
func patternItem(text string, i int) (item string, next int, err error) {
	switch c := text[i]; c {
	case '.':
		return ".", i + 1, nil
	case '%':
		item, err = patternClass(text[i+1:])
		return "[" + item + "]", i + 2, err
	case '[':
		set := "["
		i++
		if strings.HasPrefix(text[i:], "^") {
			set += "^"
			i++
		}
		for first := true; ; first = false {
			switch {
			case i >= len(text):
				return "", 0, fmt.Errorf("malformed pattern (missing ']')")
			case text[i] == ']' && !first:
				return set + "]", i + 1, nil
			case text[i] == '%':
				if item, err = patternClass(text[i+1:]); err != nil {
					return "", 0, err
				}
				set += item
				i += 2
			case i+2 < len(text) && text[i+1] == '-' && text[i+2] != ']':
				set += quoted(text[i]) + "-" + quoted(text[i+2])
				i += 3
			default:
				set += quoted(text[i])
				i++
			}
		}
	default:
		return "[" + quoted(c) + "]", i + 1, nil
	}
}

// patternClass translates the escape after a percent sign, for use in a set.
func patternClass(text string) (string, error) {
	if text == "" {
		return "", fmt.Errorf("malformed pattern (ends with '%%')")
	}
	c := text[0]
	class, known := classes[c|0x20]
	switch {
	case known && c >= 'a' && c <= 'z':
		return "[:" + class + ":]", nil
	case known && c >= 'A' && c <= 'Z':
		return "[:^" + class + ":]", nil
	case c == 'z':
		return `\x00`, nil
	case c >= '0' && c <= '9', c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z':
		return "", fmt.Errorf("%%%c is not supported in patterns", c)
	default:
		return quoted(c), nil
	}
}

func quoted(c byte) string { return fmt.Sprintf(`\x{%x}`, c) }

// subject is a string being searched. Lua matches bytes whereas regexp matches runes, so each byte is widened to a
// rune.
type subject struct {
	bytes, characters string
}

func newSubject(text string) subject {
	s := subject{text, text}
	if strings.IndexFunc(text, func(c rune) bool { return c >= utf8.RuneSelf }) >= 0 {
		wide := make([]rune, len(text))
		for i := range len(text) {
			wide[i] = rune(text[i])
		}
		s.characters = string(wide)
	}
	return s
}

// find returns the byte offsets of the first match at or after from, or nil.
func (p *pattern) find(l *lua.LState, text string, from int) []int {
	work(l, (len(text)-from)/8+10)
	s := newSubject(text[from:])
	found := p.FindStringSubmatchIndex(s.characters)
	for i, at := range found {
		if at >= 0 {
			if len(s.characters) != len(s.bytes) {
				at = utf8.RuneCountInString(s.characters[:at])
			}
			found[i] = at + from
		}
	}
	return found
}

// captures pushes the captures of a match, or the whole match if there are none.
func (p *pattern) captures(l *lua.LState, text string, found []int) int {
	if len(found) == 2 {
		l.Push(lua.LString(text[found[0]:found[1]]))
		return 1
	}
	for i := 2; i < len(found); i += 2 {
		if p.positions[i/2-1] {
			l.Push(lua.LNumber(found[i] + 1))
		} else {
			l.Push(lua.LString(text[max(found[i], 0):max(found[i+1], 0)]))
		}
	}
	return len(found)/2 - 1
}

func checkPattern(l *lua.LState, argument int) *pattern {
	text := l.CheckString(argument)
	Spend(l, 100*len(text))
	p, err := compilePattern(text)
	if err != nil {
		l.RaiseError("%s", err.Error())
	}
	return p
}

// start returns the offset at which string.find and string.match begin searching, or -1 if it is past the end of text.
func start(l *lua.LState, text string) int {
	from := l.OptInt(3, 1)
	if from < 0 {
		from = max(from+len(text)+1, 1)
	}
	if from = max(from, 1); from > len(text)+1 {
		return -1
	}
	return from - 1
}

func find(l *lua.LState) int {
	text, from := l.CheckString(1), 0
	if from = start(l, text); from < 0 {
		l.Push(lua.LNil)
		return 1
	}
	if what := l.CheckString(2); lua.LVAsBool(l.Get(4)) || !strings.ContainsAny(what, "^$*+?.([%-") {
		at := strings.Index(text[from:], what)
		if at < 0 {
			l.Push(lua.LNil)
			return 1
		}
		l.Push(lua.LNumber(from + at + 1))
		l.Push(lua.LNumber(from + at + len(what)))
		return 2
	}
	p := checkPattern(l, 2)
	found := p.find(l, text, from)
	if found == nil {
		l.Push(lua.LNil)
		return 1
	}
	l.Push(lua.LNumber(found[0] + 1))
	l.Push(lua.LNumber(found[1]))
	if len(found) == 2 {
		return 2
	}
	return 2 + p.captures(l, text, found)
}

func match(l *lua.LState) int {
	text := l.CheckString(1)
	if from := start(l, text); from >= 0 {
		p := checkPattern(l, 2)
		if found := p.find(l, text, from); found != nil {
			return p.captures(l, text, found)
		}
	}
	l.Push(lua.LNil)
	return 1
}

func gmatch(l *lua.LState) int {
	text, p, from := l.CheckString(1), checkPattern(l, 2), 0
	l.Push(l.NewFunction(func(l *lua.LState) int {
		if from > len(text) {
			l.Push(lua.LNil)
			return 1
		}
		found := p.find(l, text, from)
		if found == nil {
			from = len(text) + 1
			l.Push(lua.LNil)
			return 1
		}
		if from = found[1]; found[0] == found[1] {
			from++
		}
		return p.captures(l, text, found)
	}))
	return 1
}

func gsub(l *lua.LState) int {
	text, p, most := l.CheckString(1), checkPattern(l, 2), l.OptInt(4, lua.MaxArrayIndex)
	var changed strings.Builder
	write := func(part string) {
		Spend(l, len(part))
		changed.WriteString(part)
	}
	count, done := 0, 0
	for from := 0; count < most && from <= len(text); count++ {
		found := p.find(l, text, from)
		if found == nil {
			break
		}
		write(text[done:found[0]])
		write(p.replacement(l, text, found))
		done, from = found[1], found[1]
		if found[0] == found[1] {
			from++
		}
		if p.anchored {
			from = len(text) + 1
		}
	}
	write(text[done:])
	l.Push(lua.LString(changed.String()))
	l.Push(lua.LNumber(count))
	return 2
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
		return text[found[0]:found[1]]
	}
	return lua.LVAsString(made)
}

// expand substitutes the captures for %0 through %9.
func (p *pattern) expand(l *lua.LState, form, text string, found []int) string {
	var made strings.Builder
	for {
		plain, rest, more := strings.Cut(form, "%")
		Spend(l, len(plain))
		made.WriteString(plain)
		if !more || rest == "" {
			return made.String()
		}
		form = rest[1:]
		capture := int(rest[0]) - '0'
		if capture == 1 && len(found) == 2 {
			capture = 0
		}
		switch {
		case capture < 0 || capture > 9:
			made.WriteByte(rest[0])
		case 2*capture >= len(found):
			l.RaiseError("invalid capture index")
		default:
			part := text[max(found[2*capture], 0):max(found[2*capture+1], 0)]
			Spend(l, len(part))
			made.WriteString(part)
		}
	}
}
