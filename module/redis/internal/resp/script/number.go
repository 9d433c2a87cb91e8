package script

import (
	"fmt"
	"math"
	"math/bits"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

// generator is POSIX's rand48, which Redis uses, so that a seed gives the same sequence.
type generator struct {
	state  uint64 // only the low 48 bits matter
	seeded bool
}

func (g *generator) seed(seed uint32) { g.state, g.seeded = uint64(seed)<<16|0x330e, true }

// next returns a number in [0, 1).
func (g *generator) next() float64 {
	if !g.seeded {
		g.seed(rand.Uint32())
	}
	g.state = g.state*0x5deece66d + 0xb
	return float64(g.state>>17&math.MaxInt32%math.MaxInt32) / math.MaxInt32
}

func random(l *lua.LState) int {
	fraction := budgetOf(l).state.random.next()
	from := 1.0
	to := 0.0
	switch l.GetTop() {
	case 0:
		return push(l, lua.LNumber(fraction))
	case 1:
		to = float64(l.CheckInt(1))
	case 2:
		from, to = float64(l.CheckInt(1)), float64(l.CheckInt(2))
	default:
		l.RaiseError("wrong number of arguments")
	}
	if from > to {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return push(l, lua.LNumber(math.Floor(fraction*(to-from+1))+from))
}

func randomSeed(l *lua.LState) int {
	budgetOf(l).state.random.seed(uint32(l.CheckInt64(1)))
	return 0
}

// log10 is exact for powers of ten, unlike math.Log10. Scripts use it to count digits.
func log10(l *lua.LState) int {
	n := checkNumber(l, 1)
	exponent := math.Log10(n)
	if rounded := math.Round(exponent); n > 0 && math.Pow10(int(rounded)) == n {
		exponent = rounded
	}
	return push(l, lua.LNumber(exponent))
}

// modf differs from math.Modf for infinity, whose fraction is zero in C.
func modf(l *lua.LState) int {
	whole, fraction := math.Modf(checkNumber(l, 1))
	if math.IsInf(whole, 0) {
		fraction = math.Copysign(0, whole)
	}
	return push(l, lua.LNumber(whole), lua.LNumber(fraction))
}

// openBit returns the bit library, whose functions operate on the low 32 bits of a number.
func openBit(l *lua.LState) *lua.LTable {
	// The sum has the rounded argument in the low bits of its mantissa.
	argument := func(l *lua.LState, i int) uint32 { return uint32(math.Float64bits(checkNumber(l, i) + 3<<51)) }
	library := map[string]lua.LGFunction{"tohex": func(l *lua.LState) int {
		digits, form := int(int32(optInt(l, 2, 8))), "%0*x"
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
			result, last := argument(l, 1), 2
			if name[0] == 'b' { // the logical operations take any number of arguments
				last = l.GetTop()
			}
			for i := 2; i <= last; i++ {
				result = combine(result, argument(l, i))
			}
			return push(l, lua.LNumber(int32(result)))
		}
	}
	return l.SetFuncs(l.NewTable(), library)
}
