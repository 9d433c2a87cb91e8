package redis

import (
	"bytes"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"klatch/internal/keyspace"
	"klatch/proto"
)

const isString = byte(proto.StringValue)

var stringCommands = []command{
	{name: "get", arity: 2, run: get},
	{name: "strlen", arity: 2, run: strlen},
	{name: "getrange", arity: 4, run: getRange},
	{name: "substr", arity: 4, run: getRange},
	{name: "mget", arity: -2, run: mget},
	{name: "lcs", arity: -3, run: lcs},
	{name: "set", arity: -3, run: set, writes: true},
	{name: "setex", arity: 4, run: setWithExpiry("setex", time.Second), writes: true},
	{name: "psetex", arity: 4, run: setWithExpiry("psetex", time.Millisecond), writes: true},
	{name: "setnx", arity: 3, run: setnx, writes: true},
	{name: "getset", arity: 3, run: getset, writes: true},
	{name: "getdel", arity: 2, run: getdel, writes: true},
	{name: "getex", arity: -2, run: getex, writes: true},
	{name: "mset", arity: -3, run: mset, writes: true},
	{name: "msetnx", arity: -3, run: msetnx, writes: true, isolated: true},
	{name: "append", arity: 3, run: appendTo, writes: true},
	{name: "setrange", arity: 4, run: setRange, writes: true},
	{name: "incr", arity: 2, run: func(c *call) error { return c.increment(1) }, writes: true},
	{name: "decr", arity: 2, run: func(c *call) error { return c.increment(-1) }, writes: true},
	{name: "incrby", arity: 3, run: incrby, writes: true},
	{name: "decrby", arity: 3, run: decrby, writes: true},
	{name: "incrbyfloat", arity: 3, run: incrbyfloat, writes: true},
}

// text returns the string at a key, or nil if there is none.
func (c *call) text(key []byte) ([]byte, error) {
	v, err := c.typed(key, isString)
	if v == nil || err != nil {
		return nil, err
	}
	return v.Members[0], nil
}

// newString returns a string value. It copies text, since arguments are valid only while their command runs.
func newString(text []byte, expires time.Time) *keyspace.Value {
	return &keyspace.Value{Type: proto.StringValue, Expires: expires, Members: [][]byte{append([]byte{}, text...)}}
}

// changeText replaces a string's contents, preserving its TTL.
func (c *call) changeText(key, text []byte) error {
	v, err := c.get(key)
	if err != nil {
		return err
	}
	next := newString(text, time.Time{})
	if v != nil {
		next.Expires, next.Lock = v.Expires, v.Lock
	}
	return c.set(key, next)
}

func (r *reply) textOrNull(text []byte) {
	if text == nil {
		r.null()
	} else {
		r.bulk(text)
	}
}

func get(c *call) error {
	v, err := c.typed(c.args[0], isString)
	if err != nil {
		return err
	}
	c.show(c.args[0], v)
	return nil
}

// show replies with a string value, or with null if v is nil.
func (c *call) show(key []byte, v *keyspace.Value) {
	if v == nil {
		c.out.null()
	} else {
		c.out.bulk(c.shown(key, v))
	}
}

func strlen(c *call) error {
	text, err := c.text(c.args[0])
	c.out.integer(int64(len(text)))
	return err
}

func mget(c *call) error {
	c.out.array(len(c.args))
	for _, key := range c.args {
		v, err := c.typed(key, isString)
		if err != nil && err != errWrongType {
			return err
		}
		if err != nil {
			v = nil
		}
		c.show(key, v)
	}
	return nil
}

func getRange(c *call) error {
	from, err := integer(c.args[1])
	if err != nil {
		return err
	}
	to, err := integer(c.args[2])
	if err != nil {
		return err
	}
	text, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	from, to = span(from, to, int64(len(text)))
	c.out.bulk(text[from:to])
	return nil
}

// span converts an inclusive range, in which negative indexes count from the end, to a half-open one.
func span(from, to, length int64) (first, behind int64) {
	if from < 0 && to < 0 && from > to {
		return 0, 0
	}
	if from < 0 {
		from = max(from+length, 0)
	}
	if to < 0 {
		to = max(to+length, 0)
	}
	if to = min(to, length-1); from > to {
		return 0, 0
	}
	return from, to + 1
}

// setOptions holds the options that follow SET key value.
type setOptions struct {
	expiry
	onlyNew, onlyOld, keepTTL, get bool
}

func parseSetOptions(c *call, args [][]byte) (o setOptions, err error) {
	for i := 0; i < len(args); i++ {
		switch a := args[i]; {
		case is(a, "nx") && !o.onlyOld:
			o.onlyNew = true
		case is(a, "xx") && !o.onlyNew:
			o.onlyOld = true
		case is(a, "get"):
			o.get = true
		case is(a, "keepttl") && !o.given:
			o.keepTTL = true
		case !o.keepTTL && i+1 < len(args) && o.parse(a, args[i+1]):
			i++
		default:
			return o, errSyntax
		}
	}
	return o, o.resolve(c.unit.Now, "set")
}

func set(c *call) error {
	key := c.args[0]
	o, err := parseSetOptions(c, c.args[2:])
	if err != nil {
		return err
	}
	if !o.get && !o.onlyNew && !o.onlyOld && !o.keepTTL {
		c.out.ok()
		return c.setText(key, newString(c.args[1], o.at))
	}
	old, err := c.get(key)
	if err != nil {
		return err
	}
	if o.get {
		if old != nil && byte(old.Type) != isString {
			return errWrongType
		}
		if old == nil {
			c.out.null()
		} else {
			c.out.bulk(old.Members[0])
		}
	}
	if o.onlyNew && old != nil || o.onlyOld && old == nil {
		if !o.get {
			if o.onlyNew && o.given {
				c.refused = old
			}
			c.out.null()
		}
		return nil
	}
	next := newString(c.args[1], o.at)
	next.Lock = o.onlyNew
	if o.keepTTL && old != nil {
		next.Expires = old.Expires
	}
	if !o.get {
		c.out.ok()
	}
	return c.setText(key, next)
}

// setText stores a new string, which may be a session.
func (c *call) setText(key []byte, next *keyspace.Value) error {
	if c.server.isSession(key) {
		saved, err := c.saveSession(key, next)
		if saved == nil || err != nil {
			return err
		}
		next = saved
	}
	return c.put(key, next)
}

// setWithExpiry returns the handler for SETEX or PSETEX.
func setWithExpiry(name string, unit time.Duration) func(*call) error {
	return func(c *call) error {
		e := expiry{given: true, unit: unit, text: c.args[1]}
		if err := e.resolve(c.unit.Now, name); err != nil {
			return err
		}
		c.out.ok()
		return c.setText(c.args[0], newString(c.args[2], e.at))
	}
}

func setnx(c *call) error {
	old, err := c.get(c.args[0])
	if err != nil || old != nil {
		c.out.integer(0)
		return err
	}
	c.out.integer(1)
	next := newString(c.args[1], time.Time{})
	next.Lock = true
	return c.setText(c.args[0], next)
}

func getset(c *call) error {
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	c.out.textOrNull(old)
	return c.setText(c.args[0], newString(c.args[1], time.Time{}))
}

func getdel(c *call) error {
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	c.out.textOrNull(old)
	return c.set(c.args[0], nil)
}

func getex(c *call) error {
	var e expiry
	persist := false
	for options := c.args[1:]; len(options) > 0; options = options[1:] {
		switch {
		case !e.given && is(options[0], "persist"):
			persist = true
		case !persist && len(options) > 1 && e.parse(options[0], options[1]):
			options = options[1:]
		default:
			return errSyntax
		}
	}
	old, err := c.typed(c.args[0], isString)
	if err != nil {
		return err
	}
	if old == nil {
		c.out.null()
		return nil
	}
	if err := e.resolve(c.unit.Now, "getex"); err != nil {
		return err
	}
	c.show(c.args[0], old)
	if !e.given && (!persist || old.Expires.IsZero()) {
		return nil
	}
	return c.expireAt(c.args[0], old, e.at)
}

func mset(c *call) error {
	if len(c.args)%2 != 0 {
		return errArguments("mset")
	}
	c.out.ok()
	return c.setAll()
}

func (c *call) setAll() error {
	for pair := range slices.Chunk(c.args, 2) {
		if err := c.setText(pair[0], newString(pair[1], time.Time{})); err != nil {
			return err
		}
	}
	return nil
}

func msetnx(c *call) error {
	if len(c.args)%2 != 0 {
		return errArguments("msetnx")
	}
	for pair := range slices.Chunk(c.args, 2) {
		if old, err := c.get(pair[0]); err != nil || old != nil {
			c.out.integer(0)
			return err
		}
	}
	c.out.integer(1)
	return c.setAll()
}

func appendTo(c *call) error {
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	text := slices.Concat(old, c.args[1])
	c.out.integer(int64(len(text)))
	return c.changeText(c.args[0], text)
}

func setRange(c *call) error {
	offset, err := integer(c.args[1])
	if err != nil {
		return err
	}
	if offset < 0 {
		return errorReply("ERR offset is out of range")
	}
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	if len(c.args[2]) == 0 {
		c.out.integer(int64(len(old)))
		return nil
	}
	if offset > maxArgument {
		return errTooLarge
	}
	text := make([]byte, max(len(old), int(offset)+len(c.args[2])))
	copy(text, old)
	copy(text[offset:], c.args[2])
	c.out.integer(int64(len(text)))
	return c.changeText(c.args[0], text)
}

func incrby(c *call) error {
	by, err := integer(c.args[1])
	if err != nil {
		return err
	}
	return c.increment(by)
}

func decrby(c *call) error {
	by, err := integer(c.args[1])
	if err != nil {
		return err
	}
	if by == math.MinInt64 {
		return errorReply("ERR decrement would overflow")
	}
	return c.increment(-by)
}

func (c *call) increment(by int64) error {
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	next, err := addInteger(old, by)
	if err != nil {
		return err
	}
	c.out.integer(next)
	return c.changeText(c.args[0], strconv.AppendInt(nil, next, 10))
}

// addInteger adds by to the integer in text. A nil text counts as zero.
func addInteger(text []byte, by int64) (sum int64, err error) {
	old := int64(0)
	if text != nil {
		if old, err = integer(text); err != nil {
			return 0, err
		}
	}
	if by > 0 && old > math.MaxInt64-by || by < 0 && old < math.MinInt64-by {
		return 0, errOverflow
	}
	return old + by, nil
}

func incrbyfloat(c *call) error {
	old, err := c.text(c.args[0])
	if err != nil {
		return err
	}
	sum, err := addFloat(old, c.args[1])
	if err != nil {
		return err
	}
	c.out.bulk(sum)
	return c.changeText(c.args[0], sum)
}

// Limits of Redis's long double. Without them, parsing or formatting one number could take minutes.
const (
	maxFloatBytes = 5 << 10
	maxExponent   = 1 << 14 // base 2
)

// addFloat adds by to the number in text and formats the sum with up to 17 decimal places, as Redis does. A nil text
// counts as zero.
func addFloat(text, by []byte) ([]byte, error) {
	sum := new(big.Float).SetPrec(64) // precision of Redis's long double
	infinite := false
	for _, part := range [][]byte{text, by} {
		if part == nil {
			continue
		}
		if len(part) > maxFloatBytes {
			return nil, errNotFloat
		}
		base := 10
		if digits := bytes.TrimLeft(part, "+-"); len(digits) > 1 && is(digits[:2], "0x") {
			base = 0
		}
		n, _, err := big.ParseFloat(string(part), base, 64, big.ToNearestEven)
		if err != nil || max(n.MantExp(nil), -n.MantExp(nil)) > maxExponent {
			return nil, errNotFloat
		}
		if n.IsInf() {
			infinite = true
		} else {
			sum.Add(sum, n)
		}
	}
	if infinite {
		return nil, errInfinity
	}
	result := sum.Append(nil, 'f', 17)
	result = bytes.TrimSuffix(bytes.TrimRight(result, "0"), []byte{'.'})
	if string(result) == "-0" {
		return []byte{'0'}, nil
	}
	return result, nil
}

// integer parses an integer as Redis does, rejecting a plus sign, leading zeros and spaces.
func integer(text []byte) (int64, error) {
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || text[0] == '+' ||
		len(text) > 1 && text[0] == '0' || len(text) > 1 && text[0] == '-' && text[1] == '0' {
		return 0, errNotInteger
	}
	return n, nil
}
