package redis

import "math/bits"

// bitCommands treat a string as a bit array. Bit 0 is the most significant bit of the first byte.
var bitCommands = []command{
	{"getbit", 3, getbit, reads},
	{"bitcount", -2, bitcount, reads},
	{"bitpos", -3, bitpos, reads},
	{"setbit", 4, setbit, writes},
	{"bitop", -4, bitop, writes | isolated},
}

func (c *call) bitOffset() int64 {
	offset, ok := integer(c.args[1])
	if !ok || offset < 0 || offset >= 8*maxArgument {
		c.failf("ERR bit offset is not an integer or out of range")
		return 0
	}
	return offset
}

// bitAt returns the bit at offset. Bits past the end of text are 0.
func bitAt(text []byte, offset int64) int64 {
	if offset/8 >= int64(len(text)) {
		return 0
	}
	return int64(text[offset/8] >> (7 - offset%8) & 1)
}

func getbit(c *call) {
	offset := c.bitOffset()
	c.out.integer(bitAt(c.text(c.args[0]), offset))
}

func setbit(c *call) {
	offset := c.bitOffset()
	bit, ok := integer(c.args[2])
	if !ok || bit != 0 && bit != 1 {
		c.failf("ERR bit is not an integer or out of range")
	}
	old := c.text(c.args[0])
	if c.err != nil {
		return
	}
	c.out.integer(bitAt(old, offset))
	changes := bit != bitAt(old, offset)
	if !changes && offset/8 < int64(len(old)) {
		return // as in Redis, this does not abort the transactions that watch the key
	}
	if !c.mayGrowTo(offset/8 + 1) {
		return
	}
	text := padded(old, int(offset/8)+1)
	if changes {
		text[offset/8] ^= 0x80 >> (offset % 8)
	}
	c.update(newString(text))
}

// bitRange converts the start, end and BYTE|BIT arguments of BITCOUNT and BITPOS to a half-open range of bit offsets.
func (c *call) bitRange(args [][]byte, length int) (from, to int64) {
	limit := [2]int64{0, -1}
	for i, a := range args[:min(len(args), 2)] {
		limit[i] = c.integer(a)
	}
	unit := int64(8)
	if len(args) == 3 && is(args[2], "bit") {
		unit = 1
	} else if len(args) > 3 || len(args) == 3 && !is(args[2], "byte") {
		c.fail(errSyntax)
	}
	from, to = span(limit[0], limit[1], int64(length)*8/unit)
	return from * unit, to * unit
}

func bitcount(c *call) {
	text := c.text(c.args[0])
	if text == nil {
		c.out.integer(0)
		return
	}
	if len(c.args) == 2 {
		c.fail(errSyntax)
	}
	count := 0
	for from, to := c.bitRange(c.args[1:], len(text)); from < to; {
		if wholeByte(from, to) {
			count += bits.OnesCount8(text[from/8])
			from += 8
		} else {
			count += int(bitAt(text, from))
			from++
		}
	}
	c.out.count(count)
}

func bitpos(c *call) {
	wanted := c.integer(c.args[1])
	if wanted != 0 && wanted != 1 {
		c.failf("ERR The bit argument must be 1 or 0.")
	}
	text := c.text(c.args[0])
	if text == nil {
		c.out.integer(-wanted)
		return
	}
	from, to := c.bitRange(c.args[2:], len(text))
	found := from
	for without := byte(wanted - 1); found < to && bitAt(text, found) != wanted; {
		if wholeByte(found, to) && text[found/8] == without {
			found += 8
		} else {
			found++
		}
	}
	// With no explicit end, the string counts as zero-padded.
	if found == to && (wanted == 1 || from == to || len(c.args) > 3) {
		found = -1
	}
	c.out.integer(found)
}

// wholeByte reports whether the bit range starts with a full, aligned byte.
func wholeByte(from, to int64) bool { return from%8 == 0 && to-from >= 8 }

// bitOperators holds the operators of BITOP.
var bitOperators = map[string]func(a, b byte) byte{
	"and": func(a, b byte) byte { return a & b },
	"or":  func(a, b byte) byte { return a | b },
	"xor": func(a, b byte) byte { return a ^ b },
	"not": func(a, _ byte) byte { return ^a },
}

// bitop implements BITOP. Shorter operands are zero-padded.
func bitop(c *call) {
	operator, not := bitOperators[string(lower(c.args[0]))], is(c.args[0], "not")
	if operator == nil {
		c.fail(errSyntax)
	}
	if not && len(c.args) > 3 {
		c.failf("ERR BITOP NOT must be called with a single source key.")
	}
	var texts [][]byte
	longest := 0
	for _, key := range c.args[2:] {
		text := c.text(key)
		texts, longest = append(texts, text), max(longest, len(text))
	}
	c.out.count(longest)
	if longest == 0 || c.err != nil {
		c.set(c.args[1], nil)
		return
	}
	result := padded(texts[0], longest)
	if not {
		texts = append(texts, nil)
	}
	for _, text := range texts[1:] {
		if c.stopped() {
			return
		}
		for i := range result {
			other := byte(0)
			if i < len(text) {
				other = text[i]
			}
			result[i] = operator(result[i], other)
		}
	}
	c.set(c.args[1], newString(result))
}
