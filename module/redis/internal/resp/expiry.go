package resp

import (
	"math"
	"time"

	"klatch/module/redis/internal/keyspace"
)

// timeFormat is the way a command expresses an expiry time.
type timeFormat struct {
	unit     time.Duration
	absolute bool // a Unix time, not a duration
}

var (
	seconds          = timeFormat{time.Second, false}
	milliseconds     = timeFormat{time.Millisecond, false}
	unixSeconds      = timeFormat{time.Second, true}
	unixMilliseconds = timeFormat{time.Millisecond, true}

	expiryOptions = map[string]timeFormat{
		"ex": seconds, "px": milliseconds, "exat": unixSeconds, "pxat": unixMilliseconds,
	}
)

// expiry is a command's TTL argument.
type expiry struct {
	format timeFormat
	text   []byte // nil if the argument is missing
}

// parse reads an option and its argument, such as EX 10. It returns false if the option is unknown or conflicts with an
// earlier one.
func (e *expiry) parse(option, text []byte) bool {
	format, known := expiryOptions[string(lower(option))]
	if !known || e.text != nil && e.format != format {
		return false
	}
	*e = expiry{format, text}
	return true
}

// deadline returns the time that e denotes, or the zero time if it is missing. The number must be positive.
func (c *call) deadline(e expiry) time.Time {
	if e.text == nil {
		return time.Time{}
	}
	n := c.integer(e.text)
	if n <= 0 {
		c.fail(errExpireTime(c.name))
	}
	return c.moment(n, e.format)
}

// latest is the latest expiry time that a record can hold.
const latest = 9_000_000_000_000 // Unix milliseconds

// moment converts an expiry argument to an absolute time. The call fails on overflow.
func (c *call) moment(n int64, format timeFormat) time.Time {
	scale := format.unit.Milliseconds()
	var base int64
	switch {
	case format.absolute:
	case n > 0: // in the future by all of the cluster's clocks
		base = c.values.Skew().Latest(c.now).UnixMilli()
	default: // in the past by all
		base = max(c.values.Skew().Earliest(c.now).UnixMilli(), 0)
	}
	if n > (math.MaxInt64-base)/scale || n < math.MinInt64/scale {
		c.fail(errExpireTime(c.name))
	}
	return time.UnixMilli(min(base+n*scale, latest))
}

// expireAt sets the expiry time of the command's key, which has the value old. The zero time means no expiry.
func (c *call) expireAt(old *keyspace.Value, at time.Time) {
	next := old.Clone()
	next.Expires = at
	c.set(c.args[0], next)
}
