package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// substring returns a copy of a part of a string. Unlike a slice, it does not retain the rest.
func substring(l *lua.LState, part string) lua.LValue {
	Reserve(l, len(part))
	return lua.LString(strings.Clone(part))
}

// capture returns the capture with index i. If the pattern has none, the whole match is the first.
func (m *matcher) capture(i int) span {
	switch {
	case i == 0 && len(m.captures) == 0:
		return m.whole
	case i >= len(m.captures):
		m.l.RaiseError("invalid capture index")
	case m.captures[i].end == unclosed:
		m.l.RaiseError("unfinished capture")
	}
	return m.captures[i]
}

// pushCaptures pushes the captures of the last match, or the whole match if there are none, and returns their number.
func (m *matcher) pushCaptures() int {
	count, reserved := max(len(m.captures), 1), m.budget.reserved
	for i := range count {
		if c := m.capture(i); c.end == position {
			m.l.Push(lua.LNumber(c.start + 1))
		} else {
			m.l.Push(substring(m.l, m.subject[c.start:c.end]))
		}
		m.budget.reserved = reserved // the capture is reachable now
	}
	return count
}

// start returns the offset at which string.find and string.match begin searching.
func (m *matcher) start() int {
	from := m.l.OptInt(3, 1)
	if from < 0 {
		from += len(m.subject) + 1
	}
	return min(max(from, 1)-1, len(m.subject))
}

// index returns the offset of the first occurrence of text at or after from. It searches for a short prefix, because
// strings.Index can take quadratic time for a long one.
func (m *matcher) index(text string, from int) int {
	for prefix := text[:min(len(text), 32)]; ; from++ {
		m.budget.check()
		skip := strings.Index(m.subject[from:], prefix)
		if skip < 0 {
			return noMatch
		}
		from += skip
		if strings.HasPrefix(m.subject[from:], text) {
			return from
		}
	}
}

func find(l *lua.LState) int {
	m := newMatcher(l)
	if text := l.CheckString(2); l.ToBool(4) || !strings.ContainsAny(text, "^$*+?.([%-") {
		if at := m.index(text, m.start()); at != noMatch {
			return push(l, lua.LNumber(at+1), lua.LNumber(at+len(text)))
		}
		return push(l, lua.LNil)
	}
	if !m.find(m.start()) {
		return push(l, lua.LNil)
	}
	results := push(l, lua.LNumber(m.whole.start+1), lua.LNumber(m.whole.end))
	if len(m.captures) > 0 {
		results += m.pushCaptures()
	}
	return results
}

func match(l *lua.LState) int {
	if m := newMatcher(l); m.find(m.start()) {
		return m.pushCaptures()
	}
	return push(l, lua.LNil)
}

// gmatch returns an iterator. Its state is in upvalues, where it can be measured: the subject, the pattern and the next
// offset. As in Lua 5.1, the pattern cannot be anchored.
func gmatch(l *lua.LState) int {
	subject, pattern := lua.LString(l.CheckString(1)), lua.LString(l.CheckString(2))
	return push(l, l.NewClosure(metered(nextMatch), subject, pattern, lua.LNumber(0)))
}

func nextMatch(l *lua.LState) int {
	subject, pattern, offset := lua.UpvalueIndex(1), lua.UpvalueIndex(2), lua.UpvalueIndex(3)
	m := &matcher{l: l, budget: budgetOf(l), subject: l.ToString(subject), pattern: l.ToString(pattern)}
	if !m.find(l.ToInt(offset)) {
		return 0
	}
	l.Replace(offset, lua.LNumber(m.after()))
	return m.pushCaptures()
}

func gsub(l *lua.LState) int {
	m, most := newMatcher(l), l.OptInt(4, math.MaxInt)
	if m.anchored {
		most = min(most, 1)
	}
	changed := &builder{l: l}
	count, done := 0, 0
	for from := 0; count < most && m.find(from); count++ {
		changed.write(m.subject[done:m.whole.start])
		m.replace(changed)
		done = m.whole.end
		from = m.after()
	}
	changed.write(m.subject[done:])
	return push(l, lua.LString(changed.String()), lua.LNumber(count))
}

// replace writes the substitution for a match, according to gsub's third argument: a string, table or function.
func (m *matcher) replace(out *builder) {
	var made lua.LValue
	l, top := m.l, m.l.GetTop()
	switch by := l.Get(3).(type) {
	case lua.LString, lua.LNumber:
		m.expand(out, checkString(l, 3))
		return
	case *lua.LTable:
		m.pushCaptures()
		made = l.GetTable(by, l.Get(top+1))
	case *lua.LFunction:
		l.Push(by)
		l.Call(m.pushCaptures(), 1)
		made = l.Get(-1)
	default:
		l.ArgError(3, "string/function/table expected")
	}
	if text, ok := ToString(made); ok {
		out.write(text)
	} else if lua.LVIsFalse(made) {
		out.write(m.subject[m.whole.start:m.whole.end])
	} else {
		l.RaiseError("invalid replacement value (a %s)", made.Type())
	}
	l.SetTop(top)
}

// expand writes form, substituting the match for %0 and its captures for %1 through %9.
func (m *matcher) expand(out *builder, form string) {
	for {
		plain, rest, _ := strings.Cut(form, "%")
		out.write(plain)
		if rest == "" {
			return
		}
		form = rest[1:]
		if !isDigit(rest[0]) {
			out.write(rest[:1])
			continue
		}
		c := m.whole
		if rest[0] != '0' {
			c = m.capture(int(rest[0] - '1'))
		}
		if c.end == position {
			out.write(lua.LNumber(c.start + 1).String())
		} else {
			out.write(m.subject[c.start:c.end])
		}
	}
}
