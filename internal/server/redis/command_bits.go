package redis

import (
	"math/bits"
	"time"
)

// bitCommands treat a string as a bit array. Bit 0 is the most significant bit of the first byte.
var bitCommands = []command{
	{name: "getbit", arity: 3, run: getbit},
	{name: "bitcount", arity: -2, run: bitcount},
	{name: "bitpos", arity: -3, run: bitpos},
	{name: "setbit", arity: 4, run: setbit, writes: true},
	{name: "bitop", arity: -4, run: bitop, writes: true, isolated: true},
}

const errBit errorReply = "ERR bit is not an integer or out of range"

func bitOffset(text []byte) (int64, error) {
	offset, err := integer(text)
	if err != nil || offset < 0 || offset >= 8*maxArgument {
		return 0, errorReply("ERR bit offset is not an integer or out of range")
	}
	return offset, nil
}

// bitAt returns the bit at offset. Bits past the end of text are 0.
func bitAt(text []byte, offset int64) byte {
	if offset/8 >= int64(len(text)) {
		return 0
	}
	return text[offset/8] >> (7 - offset%8) & 1
}

func getbit(c *call) error {
	offset, err := bitOffset(c.args[1])
	if err != nil {
		return err
	}
	text, err := c.text(c.args[0])
	c.out.integer(int64(bitAt(text, offset)))
	return err
}

func setbit(c *call) error {
	offset, err := bitOffset(c.args[1])
	if err != nil {
		return err
	}
	bit, err := integer(c.args[2])
	if err != nil || bit != 0 && bit != 1 {
		return errBit
	}
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	c.out.integer(int64(bitAt(old, offset)))
	text := make([]byte, max(len(old), int(offset/8)+1))
	copy(text, old)
	mask := byte(1) << (7 - offset%8)
	text[offset/8] &^= mask
	if bit == 1 {
		text[offset/8] |= mask
	}
	return c.changeText(c.args[0], text)
}

// bitRange converts the start, end and BYTE|BIT arguments of BITCOUNT and BITPOS to a half-open range of bit offsets.
func bitRange(args [][]byte, length int) (from, to int64, err error) {
	limit := [2]int64{0, -1}
	for i, a := range args[:min(len(args), 2)] {
		if limit[i], err = integer(a); err != nil {
			return 0, 0, err
		}
	}
	unit := int64(8)
	if len(args) == 3 && is(args[2], "bit") {
		unit = 1
	} else if len(args) > 3 || len(args) == 3 && !is(args[2], "byte") {
		return 0, 0, errSyntax
	}
	from, to = span(limit[0], limit[1], int64(length)*8/unit)
	return from * unit, to * unit, nil
}

func bitcount(c *call) error {
	text, err := c.text(c.args[0])
	if text == nil || err != nil {
		c.out.integer(0)
		return err
	}
	if len(c.args) == 2 {
		return errSyntax
	}
	from, to, err := bitRange(c.args[1:], len(text))
	if err != nil {
		return err
	}
	count := 0
	for from < to {
		if wholeByte(from, to) {
			count += bits.OnesCount8(text[from/8])
			from += 8
		} else {
			count += int(bitAt(text, from))
			from++
		}
	}
	c.out.integer(int64(count))
	return nil
}

func bitpos(c *call) error {
	wanted, err := integer(c.args[1])
	if err != nil {
		return err
	}
	if wanted != 0 && wanted != 1 {
		return errorReply("ERR The bit argument must be 1 or 0.")
	}
	text, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	if text == nil {
		c.out.integer(-wanted)
		return nil
	}
	from, to, err := bitRange(c.args[2:], len(text))
	if err != nil {
		return err
	}
	found := from
	for without := byte(wanted - 1); found < to && int64(bitAt(text, found)) != wanted; {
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
	return nil
}

// wholeByte reports whether the bit range starts with a full, aligned byte.
func wholeByte(from, to int64) bool { return from%8 == 0 && to-from >= 8 }

// bitop implements BITOP. Shorter operands are zero-padded.
func bitop(c *call) error {
	change, known := map[string]func(a, b byte) byte{
		"and": func(a, b byte) byte { return a & b }, "or": func(a, b byte) byte { return a | b },
		"xor": func(a, b byte) byte { return a ^ b }, "not": func(a, _ byte) byte { return ^a },
	}[string(lower(c.args[0]))]
	if !known {
		return errSyntax
	}
	if is(c.args[0], "not") && len(c.args) > 3 {
		return errorReply("ERR BITOP NOT must be called with a single source key.")
	}
	var texts [][]byte
	longest := 0
	for _, key := range c.args[2:] {
		text, err := c.text(key)
		if err != nil {
			return err
		}
		texts, longest = append(texts, text), max(longest, len(text))
	}
	c.out.integer(int64(longest))
	if longest == 0 {
		return c.set(c.args[1], nil)
	}
	result := make([]byte, longest)
	copy(result, texts[0])
	if is(c.args[0], "not") {
		texts = append(texts, nil)
	}
	for _, text := range texts[1:] {
		for i := range result {
			other := byte(0)
			if i < len(text) {
				other = text[i]
			}
			result[i] = change(result[i], other)
		}
	}
	return c.set(c.args[1], newString(result, time.Time{}))
}
