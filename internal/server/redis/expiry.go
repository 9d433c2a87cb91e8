package redis

import (
	"math"
	"time"

	"klatch/internal/keyspace"
)

// expiry is a command's TTL argument.
type expiry struct {
	given    bool
	absolute bool          // text is a Unix time, not a duration
	unit     time.Duration // of text
	text     []byte
	at       time.Time // set by resolve
}

// parse reads an option and its argument, such as EX 10. It returns false if the option is unknown or conflicts with an
// earlier one.
func (e *expiry) parse(option, text []byte) bool {
	next := expiry{given: true, unit: time.Second, text: text}
	switch {
	case is(option, "ex"):
	case is(option, "px"):
		next.unit = time.Millisecond
	case is(option, "exat"):
		next.absolute = true
	case is(option, "pxat"):
		next.unit, next.absolute = time.Millisecond, true
	default:
		return false
	}
	if e.given && (e.unit != next.unit || e.absolute != next.absolute) {
		return false
	}
	*e = next
	return true
}

// resolve computes e.at. command is used in the error for an out-of-range time.
func (e *expiry) resolve(now time.Time, command string) error {
	if !e.given {
		return nil
	}
	n, err := integer(e.text)
	if err != nil {
		return err
	}
	if n <= 0 {
		return errExpireTime(command)
	}
	at, ok := moment(n, e.unit, e.absolute, now)
	if !ok {
		return errExpireTime(command)
	}
	e.at = at
	return nil
}

// latest is the latest expiry time that a record can hold.
const latest = 9_000_000_000_000 // Unix milliseconds

// moment converts an expiry argument to an absolute time. ok is false on overflow.
func moment(n int64, unit time.Duration, absolute bool, now time.Time) (at time.Time, ok bool) {
	scale := int64(unit / time.Millisecond)
	if n > math.MaxInt64/scale || n < math.MinInt64/scale {
		return time.Time{}, false
	}
	ms := n * scale
	if !absolute {
		if ms > math.MaxInt64-now.UnixMilli() {
			return time.Time{}, false
		}
		ms += now.UnixMilli()
	}
	return time.UnixMilli(min(ms, latest)), true
}

// expireAt sets a value's expiry time. The zero time means no expiry.
func (c *call) expireAt(key []byte, old *keyspace.Value, at time.Time) error {
	next := old.Clone()
	next.Expires = at
	return c.set(key, next)
}
