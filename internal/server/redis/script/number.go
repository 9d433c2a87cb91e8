package script

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// numeric lists the argument positions where Lua coerces a string, such as ARGV[1], to a number but gopher-lua does
// not.
var numeric = map[string]map[string][]int{
	"":       {"unpack": {2, 3}, "select": {1}, "tonumber": {2}},
	"string": {"byte": {2, 3}, "char": {1, 2, 3, 4}, "find": {3}, "gsub": {4}, "rep": {2}, "sub": {2, 3}},
	"table":  {"concat": {3, 4}, "remove": {2}},
	"math":   {"ldexp": {2}, "random": {1, 2}, "randomseed": {1}},
}

// toNumbers coerces numeric strings at the given argument positions to numbers.
func toNumbers(l *lua.LState, arguments ...int) {
	for _, i := range arguments {
		if text, ok := l.Get(i).(lua.LString); ok {
			if n, err := strconv.ParseFloat(strings.TrimSpace(string(text)), 64); err == nil {
				l.Replace(i, lua.LNumber(n))
			}
		}
	}
}

// random implements math.random. The sequence is deterministic for a given seed.
func random(l *lua.LState) int {
	s := budgetOf(l).state
	if s.random == nil {
		s.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	from, to := 1, 0
	switch l.GetTop() {
	case 0:
		return push(l, lua.LNumber(s.random.Float64()))
	case 1:
		to = l.CheckInt(1)
	default:
		from, to = l.CheckInt(1), l.CheckInt(2)
	}
	if from > to || to-from == math.MaxInt || to-from < 0 {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return push(l, lua.LNumber(from+s.random.IntN(to-from+1)))
}

func randomSeed(l *lua.LState) int {
	budgetOf(l).state.random = rand.New(rand.NewPCG(uint64(l.CheckInt64(1)), 0))
	return 0
}

// openBit returns the bit library, whose functions operate on the low 32 bits of a number.
func openBit(l *lua.LState) *lua.LTable {
	argument := func(l *lua.LState, i int) uint32 { return uint32(int64(math.RoundToEven(float64(l.CheckNumber(i))))) }
	library := map[string]lua.LGFunction{"tohex": func(l *lua.LState) int {
		digits, form := int(int32(l.OptNumber(2, 8))), "%0*x"
		if digits < 0 {
			digits, form = -digits, "%0*X"
		}
		if digits < 0 || digits > 8 {
			digits = 8
		}
		text := fmt.Sprintf(form, digits, argument(l, 1))
		return push(l, lua.LString(text[len(text)-digits:]))
	}}
	for name, change := range map[string]func(a uint32) uint32{
		"tobit": func(a uint32) uint32 { return a },
		"bnot":  func(a uint32) uint32 { return ^a },
		"bswap": bits.ReverseBytes32,
	} {
		library[name] = func(l *lua.LState) int {
			return push(l, lua.LNumber(int32(change(argument(l, 1)))))
		}
	}
	for name, combine := range map[string]func(a, b uint32) uint32{
		"band":    func(a, b uint32) uint32 { return a & b },
		"bor":     func(a, b uint32) uint32 { return a | b },
		"bxor":    func(a, b uint32) uint32 { return a ^ b },
		"lshift":  func(a, b uint32) uint32 { return a << (b & 31) },
		"rshift":  func(a, b uint32) uint32 { return a >> (b & 31) },
		"arshift": func(a, b uint32) uint32 { return uint32(int32(a) >> (b & 31)) },
		"rol":     func(a, b uint32) uint32 { return bits.RotateLeft32(a, int(b&31)) },
		"ror":     func(a, b uint32) uint32 { return bits.RotateLeft32(a, -int(b&31)) },
	} {
		library[name] = func(l *lua.LState) int {
			result := argument(l, 1)
			for i := 2; i <= l.GetTop(); i++ {
				result = combine(result, argument(l, i))
			}
			return push(l, lua.LNumber(int32(result)))
		}
	}
	return l.SetFuncs(l.NewTable(), library)
}
