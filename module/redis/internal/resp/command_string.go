package resp

import (
	"bytes"
	"iter"
	"math"
	"math/big"
	"strconv"

	"klatch/internal/record"
	"klatch/module/redis/internal/keyspace"
)

var stringCommands = []command{
	{"get", 2, get, reads},
	{"strlen", 2, strlen, reads},
	{"getrange", 4, getRange, reads},
	{"substr", 4, getRange, reads},
	{"mget", -2, mget, reads},
	{"set", -3, set, writes},
	{"setex", 4, setWithExpiry(seconds), writes},
	{"psetex", 4, setWithExpiry(milliseconds), writes},
	{"setnx", 3, setnx, writes},
	{"getset", 3, getset, writes},
	{"getdel", 2, getdel, writes},
	{"getex", -2, getex, writes},
	{"mset", -3, mset, writes},
	{"msetnx", -3, msetnx, writes | isolated},
	{"append", 3, appendTo, writes},
	{"setrange", 4, setRange, writes},
	{"incr", 2, incr, writes},
	{"decr", 2, decr, writes},
	{"incrby", 3, incrby, writes},
	{"decrby", 3, decrby, writes},
	{"incrbyfloat", 3, incrbyfloat, writes},
}

// text returns the string at a key, or nil if there is none.
func (c *call) text(key []byte) []byte {
	if v := c.typed(key, keyspace.StringValue); v != nil {
		return v.Members[0]
	}
	return nil
}

// newString returns a string value. It copies text, since arguments are valid only while their command runs.
func newString(text []byte) *keyspace.Value {
	return &keyspace.Value{Type: keyspace.StringValue, Members: [][]byte{append([]byte{}, text...)}}
}

func (r *reply) textOrNull(text []byte) {
	if text == nil {
		r.null()
	} else {
		r.bulk(text)
	}
}

func get(c *call) { c.show(c.args[0], c.typed(c.args[0], keyspace.StringValue)) }

// getCached executes a batch of the GETs at the start of a pipeline, as far as it can without waiting for the store,
// the client or memory. It returns how many it has executed, and how many it has tried.
func (c *call) getCached(pipeline []request) (done, tried int) {
	if len(pipeline) < 2 || c.ctx.Err() != nil || c.tracking.tracksReads() {
		return 0, 0
	}
	keys := make([][]byte, 0, record.MaxHits)
	for _, r := range pipeline[:min(len(pipeline), cap(keys))] {
		if r.name != "get" {
			break
		}
		keys = append(keys, r.args[0])
	}
	if len(keys) < 2 {
		return 0, 0
	}
	for _, v := range c.values.GetCached(make([]*keyspace.Value, 0, record.MaxHits), c.database, keys) {
		if c.out.full() || v != nil && (v.Type != keyspace.StringValue || len(v.Members[0]) > flushBytes/2) {
			break
		}
		begin := len(c.out.buf)
		c.show(keys[done], v)
		if c.out.err != nil {
			c.out.truncate(begin)
			break
		}
		c.usage.lookedUp(v)
		done++
	}
	return done, len(keys)
}

// show replies with a string value, or with null if v is nil or of another type.
func (c *call) show(key []byte, v *keyspace.Value) {
	if c.php.guards(c.database, key) {
		c.php.saw(v)
	}
	if v == nil || v.Type != keyspace.StringValue {
		c.out.null()
	} else {
		c.out.bulk(v.Members[0])
	}
}

func strlen(c *call) { c.out.count(len(c.text(c.args[0]))) }

func mget(c *call) {
	c.out.array(len(c.args))
	for _, key := range c.args {
		c.show(key, c.get(key))
	}
}

func getRange(c *call) {
	from, to := c.integer(c.args[1]), c.integer(c.args[2])
	text := c.text(c.args[0])
	from, to = span(from, to, int64(len(text)))
	c.out.bulk(text[from:to])
}

// span converts an inclusive range, in which negative indexes count from the end, to a half-open one.
func span(from, to, length int64) (start, end int64) {
	if from < 0 && to < 0 && from > to {
		return 0, 0
	}
	if from < 0 {
		from = max(from+length, 0)
	}
	if to < 0 {
		to = max(to+length, 0)
	}
	to = min(to, length-1)
	if from > to {
		return 0, 0
	}
	return from, to + 1
}

func set(c *call) {
	var ttl expiry
	var onlyNew, onlyOld, keepTTL, getOld bool
	for options := c.args[2:]; len(options) > 0; options = options[1:] {
		switch o := options[0]; {
		case is(o, "nx") && !onlyOld:
			onlyNew = true
		case is(o, "xx") && !onlyNew:
			onlyOld = true
		case is(o, "get"):
			getOld = true
		case is(o, "keepttl") && ttl.text == nil:
			keepTTL = true
		case !keepTTL && len(options) > 1 && ttl.parse(o, options[1]):
			options = options[1:]
		default:
			c.fail(errSyntax)
		}
	}
	key, expires := c.args[0], c.deadline(ttl)
	var old *keyspace.Value
	if onlyNew || onlyOld || keepTTL { // a plain SET is a blind write
		old = c.get(key)
	}
	skipped := onlyNew && old != nil || onlyOld && old == nil
	switch {
	case getOld:
		c.out.textOrNull(c.text(key))
	case skipped:
		c.out.null()
	default:
		c.out.ok()
	}
	if skipped {
		return
	}
	if keepTTL && old != nil {
		expires = old.Expires
	}
	next := newString(c.args[1])
	next.Expires = expires
	if onlyNew && !c.script {
		c.php.acquired(c.database, key, c.args[1])
	}
	c.setText(key, next)
}

// setText stores a new string.
func (c *call) setText(key []byte, next *keyspace.Value) {
	if c.err == nil {
		c.put(key, next)
		c.unit.NotifySet(c.database, key)
	}
}

// setWithExpiry returns the handler for SETEX or PSETEX.
func setWithExpiry(format timeFormat) func(*call) {
	return func(c *call) {
		next := newString(c.args[2])
		next.Expires = c.deadline(expiry{format, c.args[1]})
		c.out.ok()
		if !c.resurrects(c.args[0]) {
			c.setText(c.args[0], next)
		}
	}
}

func setnx(c *call) {
	if c.proceedIf(c.get(c.args[0]) == nil) {
		c.setText(c.args[0], newString(c.args[1]))
	}
}

func getset(c *call) {
	c.out.textOrNull(c.text(c.args[0]))
	c.setText(c.args[0], newString(c.args[1]))
}

func getdel(c *call) {
	c.out.textOrNull(c.text(c.args[0]))
	c.set(c.args[0], nil)
}

func getex(c *call) {
	var ttl expiry
	persist := false
	for options := c.args[1:]; len(options) > 0; options = options[1:] {
		switch {
		case ttl.text == nil && is(options[0], "persist"):
			persist = true
		case !persist && len(options) > 1 && ttl.parse(options[0], options[1]):
			options = options[1:]
		default:
			c.fail(errSyntax)
		}
	}
	old := c.typed(c.args[0], keyspace.StringValue)
	c.show(c.args[0], old)
	if old != nil && (ttl.text != nil || persist && !old.Expires.IsZero()) {
		c.expireAt(old, c.deadline(ttl))
	}
}

func mset(c *call) {
	c.out.ok()
	for key, text := range c.pairs(c.args) {
		c.setText(key, newString(text))
	}
}

// pairs iterates over alternating names and values. The call fails if the last value is missing.
func (c *call) pairs(args [][]byte) iter.Seq2[[]byte, []byte] {
	if len(args)%2 != 0 {
		c.fail(errArguments(c.name))
	}
	return fields(args).all
}

func msetnx(c *call) {
	for key := range c.pairs(c.args) {
		if c.get(key) != nil {
			c.out.integer(0)
			return
		}
	}
	c.out.integer(1)
	for key, text := range c.pairs(c.args) {
		c.setText(key, newString(text))
	}
}

func appendTo(c *call) {
	text := c.text(c.args[0])
	c.overwrite(text, len(text), c.args[1])
}

func setRange(c *call) {
	offset, part := c.integer(c.args[1]), c.args[2]
	if offset < 0 {
		c.failf("ERR offset is out of range")
	}
	text := c.text(c.args[0])
	switch {
	case len(part) == 0:
		c.out.count(len(text))
	case offset > maxArgument:
		c.fail(errTooLarge)
	default:
		c.overwrite(text, int(offset), part)
	}
}

// overwrite stores a copy of text that has part at offset, after any padding, and replies with its length.
func (c *call) overwrite(text []byte, offset int, part []byte) {
	length := max(len(text), offset+len(part))
	if length > c.values.MaxBytes() {
		c.fail(keyspace.ErrTooLarge)
	}
	if c.err != nil || !c.holds(length-len(part)) {
		return
	}
	result := make([]byte, length)
	copy(result, text)
	copy(result[offset:], part)
	c.update(&keyspace.Value{Type: keyspace.StringValue, Members: [][]byte{result}})
	c.out.count(length)
}

func incr(c *call)   { c.increment(1) }
func decr(c *call)   { c.increment(-1) }
func incrby(c *call) { c.increment(c.integer(c.args[1])) }

func decrby(c *call) {
	by := c.integer(c.args[1])
	if by == math.MinInt64 {
		c.failf("ERR decrement would overflow")
	}
	c.increment(-by)
}

func (c *call) increment(by int64) {
	c.update(newString(c.addInteger(c.text(c.args[0]), by, errNotInteger)))
}

// addInteger adds by to the integer in text, replies with the sum and returns it. A nil text counts as zero. If text is
// not an integer, the call fails with invalid.
func (c *call) addInteger(text []byte, by int64, invalid error) []byte {
	old, ok := integer(text)
	if !ok && text != nil {
		c.fail(invalid)
	}
	if by > 0 && old > math.MaxInt64-by || by < 0 && old < math.MinInt64-by {
		c.fail(errOverflow)
	}
	c.out.integer(old + by)
	return strconv.AppendInt(nil, old+by, 10)
}

func incrbyfloat(c *call) {
	old := c.float(c.text(c.args[0]), errNotFloat)
	c.update(newString(c.addFloats(old, c.float(c.args[1], errNotFloat))))
}

// Properties of Redis's long double. Without the limits, parsing or formatting one number could take minutes.
const (
	maxFloatBytes = 5 << 10
	maxExponent   = 1 << 14 // base 2
	floatBits     = 64      // precision
)

// float parses a number. A nil text counts as zero. If text is not a number, the call fails with invalid.
func (c *call) float(text []byte, invalid error) *big.Float {
	if text == nil {
		return new(big.Float)
	}
	base := 10
	if digits := bytes.TrimLeft(text, "+-"); len(digits) > 1 && is(digits[:2], "0x") {
		base = 0
	}
	if len(text) <= maxFloatBytes {
		n, _, err := big.ParseFloat(string(text), base, floatBits, big.ToNearestEven)
		if err == nil && max(n.MantExp(nil), -n.MantExp(nil)) <= maxExponent {
			return n
		}
	}
	c.fail(invalid)
	return new(big.Float)
}

// addFloats replies with the sum of a and b and returns it, formatted with up to 17 decimal places, as Redis does.
func (c *call) addFloats(a, b *big.Float) []byte {
	if a.IsInf() || b.IsInf() {
		c.fail(errInfinity)
		return nil
	}
	sum := new(big.Float).Add(a, b).Append(nil, 'f', 17)
	sum = bytes.TrimSuffix(bytes.TrimRight(sum, "0"), []byte{'.'})
	if string(sum) == "-0" {
		sum = sum[1:]
	}
	c.out.bulk(sum)
	return sum
}
