package script

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// openStruct returns the struct library, which converts between values and C structures. Sizes are those of a 64-bit
// little-endian machine. See https://www.inf.puc-rio.br/~roberto/struct/.
func openStruct(l *lua.LState) *lua.LTable {
	return l.SetFuncs(l.NewTable(), map[string]lua.LGFunction{
		"pack": structPack, "unpack": structUnpack, "size": structSize,
	})
}

// maxIntegerBytes is the size of the largest integer field. Only its low eight bytes are significant.
const maxIntegerBytes = 32

// structFormat parses a format string.
type structFormat struct {
	l         *lua.LState
	rest      string
	bigEndian bool
	alignment int // the maximum alignment of a field, in bytes
}

// field is a member of a structure.
type field struct {
	kind    byte // the format option, or 0 after the last field
	size    int  // in bytes; 0 for a string of variable length
	padding int  // bytes before the field
}

func newStructFormat(l *lua.LState) *structFormat {
	return &structFormat{l: l, rest: checkString(l, 1), alignment: 1}
}

// next returns the field that follows offset bytes of data.
func (f *structFormat) next(offset int) field {
	for f.rest != "" && f.rest[0] != 0 {
		budgetOf(f.l).check()
		kind, size := f.rest[0], 0
		f.rest = f.rest[1:]
		switch kind {
		case 'b', 'B', 'x':
			size = 1
		case 'h', 'H':
			size = 2
		case 'f':
			size = 4
		case 'l', 'L', 'T', 'd':
			size = 8
		case 'i', 'I':
			size = f.number(4)
			if size > maxIntegerBytes {
				f.l.RaiseError("integral size %d is larger than limit of %d", size, maxIntegerBytes)
			}
		case 'c':
			return field{kind: kind, size: f.number(1)}
		case 's':
			return field{kind: kind}
		default:
			f.configure(kind)
			continue
		}
		mask := max(min(size, f.alignment)-1, 0)
		return field{kind, size, (mask + 1 - offset&mask) & mask}
	}
	return field{}
}

// configure applies an option that is not a field.
func (f *structFormat) configure(option byte) {
	switch option {
	case ' ':
	case '<', '>':
		f.bigEndian = option == '>'
	case '!':
		f.alignment = f.number(8)
		if f.alignment == 0 || f.alignment&(f.alignment-1) != 0 {
			f.l.RaiseError("alignment %d is not a power of 2", f.alignment)
		}
	default:
		f.l.ArgError(1, "invalid format option '"+string(option)+"'")
	}
}

// number consumes the optional number after an option.
func (f *structFormat) number(otherwise int) int {
	rest := strings.TrimLeft(f.rest, "0123456789")
	if len(rest) == len(f.rest) {
		return otherwise
	}
	n, err := strconv.ParseInt(f.rest[:len(f.rest)-len(rest)], 10, 32)
	if err != nil {
		f.l.RaiseError("integral size overflow")
	}
	f.rest = rest
	return int(n)
}

func (f *structFormat) encode(field field, n float64) string {
	bits := toUnsigned(n)
	switch field.kind {
	case 'f':
		bits = uint64(math.Float32bits(float32(n)))
	case 'd':
		bits = math.Float64bits(n)
	}
	var data [maxIntegerBytes]byte
	binary.LittleEndian.PutUint64(data[:], bits)
	if f.bigEndian {
		slices.Reverse(data[:field.size])
	}
	return string(data[:field.size])
}

func (f *structFormat) decode(field field, text string) lua.LNumber {
	var data [maxIntegerBytes]byte
	copy(data[:], text[:field.size])
	if f.bigEndian {
		slices.Reverse(data[:field.size])
	}
	bits := binary.LittleEndian.Uint64(data[:])
	switch field.kind {
	case 'f':
		return lua.LNumber(math.Float32frombits(uint32(bits)))
	case 'd':
		return lua.LNumber(math.Float64frombits(bits))
	case 'b', 'h', 'i', 'l':
		unused := 64 - 8*min(field.size, 8)
		return lua.LNumber(int64(bits) << unused >> unused) // extends the sign
	}
	return lua.LNumber(bits)
}

func structPack(l *lua.LState) int {
	f := newStructFormat(l)
	out := builder{l: l}
	argument := 1
	for field := f.next(0); field.kind != 0; field = f.next(out.Len()) {
		out.write(strings.Repeat("\x00", field.padding))
		if field.kind == 'x' {
			out.write("\x00")
			continue
		}
		argument++
		switch {
		case field.kind == 's':
			out.write(checkString(l, argument))
			out.write("\x00")
		case field.kind != 'c':
			out.write(f.encode(field, checkNumber(l, argument)))
		case field.size == 0:
			out.write(checkString(l, argument))
		default:
			text := checkString(l, argument)
			if len(text) < field.size {
				l.ArgError(argument, "string too short")
			}
			out.write(text[:field.size])
		}
	}
	return push(l, lua.LString(out.String()))
}

// structUnpack returns the values of the fields, followed by the position of the first unread byte.
func structUnpack(l *lua.LState) int {
	f := newStructFormat(l)
	data := checkString(l, 2)
	offset := optInt(l, 3, 1) - 1
	arguments := l.GetTop()
	if offset < 0 {
		l.ArgError(3, "offset must be 1 or greater")
	}
	for field := f.next(offset); field.kind != 0; field = f.next(offset) {
		if field.kind == 'c' && field.size == 0 { // the previous value is its length
			size, ok := ToNumber(l.Get(-1))
			if !ok || l.GetTop() == arguments {
				l.RaiseError("format 'c0' needs a previous size")
			}
			l.Pop(1)
			field.size = int(size)
		}
		if field.size < 0 || offset > len(data) || field.size > len(data)-offset-field.padding {
			l.ArgError(2, "data string too short")
		}
		offset += field.padding
		switch field.kind {
		case 'x':
		case 'c':
			l.Push(substring(l, data[offset:offset+field.size]))
		case 's':
			text, _, found := strings.Cut(data[offset:], "\x00")
			if !found {
				l.RaiseError("unfinished string in data")
			}
			l.Push(substring(l, text))
			field.size = len(text) + 1
		default:
			l.Push(f.decode(field, data[offset:]))
		}
		offset += field.size
	}
	l.Push(lua.LNumber(offset + 1))
	return l.GetTop() - arguments
}

func structSize(l *lua.LState) int {
	f, size := newStructFormat(l), 0
	for field := f.next(0); field.kind != 0; field = f.next(size) {
		if field.kind == 's' || field.kind == 'c' && field.size == 0 {
			l.ArgError(1, "options 's' and 'c0' have no fixed size")
		}
		size += field.padding + field.size
	}
	return push(l, lua.LNumber(size))
}
