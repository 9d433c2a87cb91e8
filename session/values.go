package session

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// encodeValue returns value as JSON, or ErrInvalid if encoding/json cannot encode it. key appears in the error.
func encodeValue(key string, value any) (sessiondb.Value, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return sessiondb.Value{}, fmt.Errorf("%w: value %.64q: %w", ErrInvalid, races.MaskName(key), err)
	}
	return sessiondb.JSON(text), nil
}

// Get decodes the value for key into a T. If the key is absent, it returns the zero value and no error. If the value
// is not a valid T, it returns the zero value and [ErrInvalid]. If the session cannot be loaded, it returns that error.
func Get[T any, S *Current | *Session](s S, key string) (T, error) {
	stored, ok, err := lookup(s, key)
	if !ok {
		var zero T
		return zero, err
	}
	return decodeValue[T](key, stored)
}

// lookup returns the value for key in s, which is a *Current or a *Session.
func lookup(s any, key string) (value sessiondb.Value, ok bool, err error) {
	if snapshot, is := s.(*Session); is {
		value, ok = snapshot.view.Peek(key)
		return value, ok, nil
	}
	err = stateOf(s.(*Current)).read(func(view *sessiondb.Session) { value, ok = view.Read(key) })
	return value, ok, err
}

func decodeValue[T any](key string, stored sessiondb.Value) (T, error) {
	var value T
	if text, wanted := any(&value).(*string); wanted && stored.Kind == proto.Opaque {
		*text = string(stored.Data)
		return value, nil
	}
	if err := json.Unmarshal(stored.Data, &value); err != nil {
		var zero T // Unmarshal may have partially filled value
		return zero, fmt.Errorf("%w: value %.64q is not a valid %T: %w", ErrInvalid, races.MaskName(key), zero, err)
	}
	return value, nil
}

// get is Get without the error.
func get[T any](c *Current, key string) T {
	value, _ := Get[T](c, key)
	return value
}

// String returns the string for key, or "" if the key is absent or holds another type.
func (cur *Current) String(key string) string { return get[string](cur, key) }

// Int returns the integer for key, or 0 if the key is absent or holds another type.
func (cur *Current) Int(key string) int { return get[int](cur, key) }

// Bool returns the boolean for key, or false if the key is absent or holds another type.
func (cur *Current) Bool(key string) bool { return get[bool](cur, key) }

// Time returns the time for key, or the zero time if the key is absent or holds another type.
func (cur *Current) Time(key string) time.Time { return get[time.Time](cur, key) }

// Has reports whether key is present.
func (cur *Current) Has(key string) bool {
	_, ok, _ := lookup(cur, key) // the middleware reports a load error
	return ok
}

// Keys returns all keys in sorted order.
func (cur *Current) Keys() (keys []string) {
	_ = stateOf(cur).read(func(s *sessiondb.Session) { keys = s.ReadKeys() }) // the middleware reports a load error
	return keys
}

// Set sets the value for key. It returns [ErrInvalid] if [encoding/json.Marshal] cannot encode value.
func (cur *Current) Set(key string, value any) error {
	c := stateOf(cur)
	encoded, err := c.encode(key, value)
	if err != nil {
		return err
	}
	return c.edit(func(s *sessiondb.Session) { s.Set(key, encoded) })
}

func (c *requestState) encode(key string, value any) (sessiondb.Value, error) {
	encoded, err := encodeValue(key, value)
	if err != nil && c.tenant.Policy != nil && c.tenant.Policy.OnInvalid != nil {
		c.tenant.Policy.OnInvalid(c.request, err)
	}
	return encoded, err
}

// Delete deletes key, if it is present.
func (cur *Current) Delete(key string) {
	if s := stateOf(cur).use(); s != nil {
		s.Delete(key)
	}
}

// Add adds n to the integer for key and returns the sum as seen by this request. The save applies the increment to the
// latest stored value, so concurrent increments do not conflict. An absent or non-integer value counts as 0.
//
// Concurrent requests may get the same sum, so do not use the sum to enforce a limit. If this request has also read a
// value that a concurrent request has changed, the save fails with [ErrConflict]. The increment is never dropped
// silently, even in a GET.
func (cur *Current) Add(key string, n int) (sum int) {
	_ = stateOf(cur).edit(func(s *sessiondb.Session) { // the next Save returns the same error
		s.Add(key, int64(n))
		value, _ := s.Peek(key)
		sum, _ = decodeValue[int](key, value)
	})
	return sum
}

// Append appends item to the list for key; read the list with [Get]. As with [Current.Add], concurrent appends do
// not conflict. An absent or non-list value counts as empty. Append returns [ErrInvalid] if item cannot be encoded.
func (cur *Current) Append(key string, item any) error {
	c := stateOf(cur)
	encoded, err := c.encode(key, item)
	if err != nil {
		return err
	}
	return c.edit(func(s *sessiondb.Session) { s.Append(key, encoded.Data) })
}

// Clear deletes all keys, including those that a concurrent request adds before this one saves. It keeps the user and
// the timeouts; to end the session, use [Current.Logout].
func (cur *Current) Clear() {
	if s := stateOf(cur).use(); s != nil {
		s.Replace(nil)
	}
}

// Pop is like [Get], but also deletes the key. If several requests pop the same value, on any nodes, only one gets it,
// and the others get the zero value. Use it for flash messages and one-time tokens.
//
// If the key is present, Pop commits the deletion before it returns, so the value stays deleted even if the handler
// panics. The request's other changes are not saved early. An absent key costs no write.
//
// Pop returns the latest stored value, and also brings the session's other values up to date. If another request has
// changed a value that this request has already read, Pop returns [ErrConflict]. Keys in the setting
// session.independent, such as "flash", cause no such conflict.
//
// Pop returns [ErrInvalid] if the value is not a valid T. Its other errors are those of [Current.Save]. After an error,
// the value stays in the session, except that it may have been deleted after [ErrOutcomeUnknown].
func Pop[T any](c *Current, key string) (T, error) {
	var value, zero T
	found, err := c.pop(key, func(v sessiondb.Value) (err error) {
		value, err = decodeValue[T](key, v)
		return err
	})
	if !found || err != nil {
		return zero, err
	}
	return value, nil
}

// pop removes the key's value unless accept returns an error for it. accept may be called several times; the last call
// is for the value that was removed.
func (cur *Current) pop(key string, accept func(sessiondb.Value) error) (found bool, err error) {
	c := stateOf(cur)
	present := false
	err = c.read(func(s *sessiondb.Session) {
		_, present = s.Peek(key)
		if !present {
			s.Read(key)
		}
	})
	if !present {
		return false, err
	}
	late := c.beforeResponse(func() {
		switch s := c.session; {
		case s == nil: // another goroutine has logged out
		case c.readOnly:
			err = ErrReadOnly
		case c.lock.lost != nil:
			err = c.lock.lost
		default:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(c.request.Context()), c.db.SaveTimeoutWithLock())
			defer cancel()
			before := s.Version()
			found, err = c.db.Pop(ctx, s, key, c.response(0), accept)
			c.setCookie = c.setCookie || s.Version() != before
		}
	})
	return found, cmp.Or(late, err)
}
