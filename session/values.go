package session

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"klatch/internal/sessiondb"
	"klatch/proto"
)

// encodeValue returns value as JSON, or ErrInvalid if encoding/json cannot encode it. key appears in the error.
func encodeValue(key string, value any) (sessiondb.Value, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return sessiondb.Value{}, fmt.Errorf("%w: value %.64q: %w", ErrInvalid, key, err)
	}
	return sessiondb.JSON(text), nil
}

// Get decodes the value for key into a T. If the key is absent, it returns the zero value and no error. If the value
// is not a valid T, it returns the zero value and [ErrInvalid]. If the session cannot be loaded, it returns that error.
func Get[T any, S *Current | *Session](s S, key string) (T, error) {
	var value T
	view, err := viewOf(s)
	if view == nil {
		return value, err
	}
	stored, ok := view.Peek(key)
	if !ok {
		return value, nil
	}
	return decodeValue[T](key, stored)
}

// viewOf returns the state behind s, which is nil if the visitor has no session or it could not be loaded.
func viewOf[S *Current | *Session](s S) (*sessiondb.Session, error) {
	if c, ok := any(s).(*Current); ok {
		return c.loaded()
	}
	return any(s).(*Session).view, nil
}

func decodeValue[T any](key string, stored sessiondb.Value) (T, error) {
	var value T
	if text, wanted := any(&value).(*string); wanted && stored.Kind == proto.Opaque {
		*text = string(stored.Data)
		return value, nil
	}
	if err := json.Unmarshal(stored.Data, &value); err != nil {
		var zero T // Unmarshal may have partially filled value
		return zero, fmt.Errorf("%w: value %.64q is not a valid %T: %w", ErrInvalid, key, zero, err)
	}
	return value, nil
}

// get is Get without the error.
func get[T any](c *Current, key string) T {
	value, _ := Get[T](c, key)
	return value
}

// String returns the string for key, or "" if the key is absent or holds another type.
func (c *Current) String(key string) string { return get[string](c, key) }

// Int returns the integer for key, or 0 if the key is absent or holds another type.
func (c *Current) Int(key string) int { return get[int](c, key) }

// Bool returns the boolean for key, or false if the key is absent or holds another type.
func (c *Current) Bool(key string) bool { return get[bool](c, key) }

// Time returns the time for key, or the zero time if the key is absent or holds another type.
func (c *Current) Time(key string) time.Time { return get[time.Time](c, key) }

// Has reports whether key is present.
func (c *Current) Has(key string) bool {
	_, ok := c.find(key)
	return ok
}

// Keys returns all keys in sorted order.
func (c *Current) Keys() []string {
	if s := c.use(); s != nil {
		return s.Keys()
	}
	return nil
}

// Set sets the value for key. It returns [ErrInvalid] if [encoding/json.Marshal] cannot encode value.
func (c *Current) Set(key string, value any) error {
	encoded, err := c.encode(key, value)
	if err != nil {
		return err
	}
	return c.edit(func(s *sessiondb.Session) { s.Set(key, encoded) })
}

func (c *Current) encode(key string, value any) (sessiondb.Value, error) {
	encoded, err := encodeValue(key, value)
	if err != nil && c.policy != nil && c.policy.OnInvalid != nil {
		c.policy.OnInvalid(c.request, err)
	}
	return encoded, err
}

// Delete deletes key, if it is present.
func (c *Current) Delete(key string) {
	if s := c.use(); s != nil {
		s.Delete(key)
	}
}

// Add adds n to the integer for key and returns the sum as seen by this request. The save applies the increment to the
// latest stored value, so concurrent increments are never lost. An absent or non-integer value counts as 0.
func (c *Current) Add(key string, n int) int {
	_ = c.edit(func(s *sessiondb.Session) { s.Add(key, int64(n)) }) // the next Save returns the same error
	return c.Int(key)
}

// Append appends item to the list for key; read the list with [Get]. As with [Current.Add], concurrent appends are
// never lost. An absent or non-list value counts as empty. Append returns [ErrInvalid] if item cannot be encoded.
func (c *Current) Append(key string, item any) error {
	encoded, err := c.encode(key, item)
	if err != nil {
		return err
	}
	return c.edit(func(s *sessiondb.Session) { s.Append(key, encoded.Data) })
}

// Clear deletes all keys that this request can see. It keeps the user and the timeouts; to end the session, use
// [Current.Logout]. A key that a concurrent request adds is kept, unless you call [Current.Lock] first or
// [Current.Login] next.
func (c *Current) Clear() {
	if s := c.use(); s != nil {
		s.Replace(nil)
	}
}

func (c *Current) find(key string) (sessiondb.Value, bool) {
	if s := c.use(); s != nil {
		return s.Peek(key)
	}
	return sessiondb.Value{}, false
}

// Pop is like [Get], but also deletes the key. If several requests pop the same value, on any nodes, only one gets it,
// and the others get the zero value. Use it for flash messages and one-time tokens.
//
// If the key is present, Pop commits the deletion before it returns, so the value stays deleted even if the handler
// panics. The request's other changes are not saved early. An absent key costs no write.
//
// Pop returns [ErrInvalid] if the value is not a valid T, and otherwise fails like [Current.Save]. The value is then
// kept, except that it may be lost after [ErrOutcomeUnknown].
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
func (c *Current) pop(key string, accept func(sessiondb.Value) error) (found bool, err error) {
	if s, err := c.loaded(); s == nil || !c.Has(key) {
		return false, err
	}
	late := c.beforeResponse(func() {
		switch s := c.session; {
		case s == nil: // another goroutine has logged out
		case c.readOnly:
			err = ErrReadOnly
		case c.lockErr != nil:
			err = c.lockErr
		default:
			ctx, cancel := context.WithTimeout(context.WithoutCancel(c.request.Context()), sessiondb.SaveTimeout)
			defer cancel()
			before := s.Version()
			found, err = c.db.Pop(ctx, s, key, accept)
			c.wrote = c.wrote || s.Version() != before
		}
	})
	return found, cmp.Or(late, err)
}
