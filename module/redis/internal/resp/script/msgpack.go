package script

import (
	"math"
	"strings"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
	lua "github.com/yuin/gopher-lua"
)

// openMessagePack returns the cmsgpack library. Like the original, it knows neither binary nor extension types.
func openMessagePack(l *lua.LState) *lua.LTable {
	return l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"pack":         pack,
		"unpack":       func(l *lua.LState) int { return unpackMessages(l, 0, 0) },
		"unpack_one":   func(l *lua.LState) int { return unpackMessages(l, 1, optInt(l, 2, 0)) },
		"unpack_limit": func(l *lua.LState) int { return unpackMessages(l, int(checkNumber(l, 2)), optInt(l, 3, 0)) },
	})
}

// packedNesting is the depth at which cmsgpack.pack replaces tables with nil.
const packedNesting = 16

func pack(l *lua.LState) int {
	if l.GetTop() == 0 {
		l.ArgError(0, "MessagePack pack needs input.")
	}
	out := &builder{l: l}
	encoder := msgpack.NewEncoder(out)
	for i := range l.GetTop() {
		packValue(encoder, l.Get(i+1), 0)
	}
	return push(l, lua.LString(out.String()))
}

// packValue ignores the encoder's errors, because writing to a builder returns none.
func packValue(e *msgpack.Encoder, value lua.LValue, depth int) {
	switch v := value.(type) {
	case lua.LBool:
		_ = e.EncodeBool(bool(v))
	case lua.LString:
		_ = e.EncodeString(string(v))
	case lua.LNumber:
		switch n := float64(v); {
		case n == math.Trunc(n) && n >= math.MinInt64 && n < math.MaxInt64:
			_ = e.EncodeInt(int64(n))
		case n == float64(float32(n)):
			_ = e.EncodeFloat32(float32(n))
		default:
			_ = e.EncodeFloat64(n)
		}
	case *lua.LTable:
		if depth == packedNesting {
			_ = e.EncodeNil()
			return
		}
		keys, last := shapeOf(v)
		if keys == last {
			_ = e.EncodeArrayLen(keys)
		} else {
			_ = e.EncodeMapLen(keys)
		}
		for key, element := range Pairs(v) {
			if keys != last {
				packValue(e, key, depth+1)
			}
			packValue(e, element, depth+1)
		}
	default:
		_ = e.EncodeNil()
	}
}

// unpackMessages decodes up to limit values, starting at offset, and returns them after the next offset, which is -1 at
// the end. If limit and offset are both zero, it returns all values and no offset.
func unpackMessages(l *lua.LState, limit, offset int) int {
	data, all := checkString(l, 1), limit == 0 && offset == 0
	if offset < 0 || limit < 0 {
		l.RaiseError("Invalid request to unpack with offset of %d and limit of %d.", offset, len(data))
	} else if offset > len(data) {
		l.RaiseError("Start offset %d greater than input length %d.", offset, len(data))
	}
	l.SetTop(1)
	rest := strings.NewReader(data[offset:])
	u := unpacker{msgpack.NewDecoder(rest), rest, l}
	for count := 0; rest.Len() > 0 && (all || count < limit); count++ {
		l.Push(u.value(0))
	}
	if !all {
		offset = len(data) - rest.Len()
		if rest.Len() == 0 {
			offset = -1
		}
		l.Insert(lua.LNumber(offset), 2)
	}
	return l.GetTop() - 1
}

// unpacker converts MessagePack to Lua values. It reserves their memory, as they are unreachable until it returns.
type unpacker struct {
	*msgpack.Decoder
	rest *strings.Reader // the decoder does not read ahead
	l    *lua.LState
}

// need raises an error unless the input was long enough.
func (u unpacker) need(enough bool) {
	if !enough {
		u.l.RaiseError("Missing bytes in input.")
	}
}

// length checks a declared length before anything is allocated for it. Each element takes at least one byte.
func (u unpacker) length(n int, err error) int {
	u.need(err == nil && n <= u.rest.Len())
	return n
}

func (u unpacker) value(depth int) lua.LValue {
	if depth > maxNesting {
		u.l.RaiseError("Found too many nested data structures (%d)", depth)
	}
	Reserve(u.l, 2*slotBytes)
	code, err := u.PeekCode()
	u.need(err == nil)
	switch {
	case msgpcode.IsString(code):
		size := u.length(u.DecodeBytesLen())
		Reserve(u.l, size)
		text := make([]byte, size)
		u.need(u.ReadFull(text) == nil)
		return lua.LString(text)
	case msgpcode.IsFixedArray(code), code == msgpcode.Array16, code == msgpcode.Array32:
		Reserve(u.l, tableBytes)
		table := NewTable(0)
		for i := range u.length(u.DecodeArrayLen()) {
			table.RawSetInt(i+1, u.value(depth+1))
		}
		return table
	case msgpcode.IsFixedMap(code), code == msgpcode.Map16, code == msgpcode.Map32:
		Reserve(u.l, tableBytes+hashBytes)
		table := NewTable(0)
		for range u.length(u.DecodeMapLen()) {
			Reserve(u.l, keyBytes)
			key, value := u.value(depth+1), u.value(depth+1)
			prepareWrite(u.l, table, key)
			u.l.RawSet(table, key, value)
		}
		return table
	case msgpcode.IsBin(code), msgpcode.IsExt(code), code == msgpcode.Nil+1: // the last one is unassigned
		u.l.RaiseError("Bad data format in input.")
	}
	scalar, err := u.DecodeInterfaceLoose()
	u.need(err == nil)
	switch v := scalar.(type) {
	case bool:
		return lua.LBool(v)
	case int64:
		return lua.LNumber(v)
	case uint64:
		return lua.LNumber(int64(v)) // as in Redis, it wraps around
	case float64:
		return lua.LNumber(v)
	}
	return lua.LNil
}
