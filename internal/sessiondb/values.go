package sessiondb

import (
	"encoding/json"
	"fmt"
	"time"

	"klatch/proto"
)

// source is a [Current] or a [Session].
type source interface {
	loaded() (*Session, error)
}

func (s *Session) loaded() (*Session, error) { return s, nil }

// Encode returns value as JSON, or ErrInvalid if encoding/json cannot encode it. name appears in the error.
func Encode(name string, value any) (Value, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return Value{}, fmt.Errorf("%w: value %.64q: %w", ErrInvalid, name, err)
	}
	return JSON(text), nil
}

// Get decodes the named JSON value into a T. It returns the zero value if the value is missing. It fails with
// ErrInvalid if the value cannot be decoded, and with a store error if the request's session cannot be loaded.
func Get[T any](from source, name string) (T, error) {
	var value T
	s, err := from.loaded()
	if s == nil {
		return value, err
	}
	stored, ok := s.find(name)
	if !ok {
		return value, nil
	}
	return decodeValue[T](name, stored)
}

func decodeValue[T any](name string, stored Value) (T, error) {
	var value T
	if text, wanted := any(&value).(*string); wanted && stored.Kind == proto.Opaque {
		*text = string(stored.Data)
		return value, nil
	}
	if err := json.Unmarshal(stored.Data, &value); err != nil {
		var zero T // Unmarshal may have partially filled value
		return zero, fmt.Errorf("%w: value %.64q is not a valid %T: %w", ErrInvalid, name, zero, err)
	}
	return value, nil
}

// get is Get without the error.
func get[T any](c *Current, name string) T {
	value, _ := Get[T](c, name)
	return value
}

// String returns the named string, or "" if the value is missing or not a string.
func (c *Current) String(name string) string { return get[string](c, name) }

// Int returns the named integer, or 0 if the value is missing or not an integer.
func (c *Current) Int(name string) int { return get[int](c, name) }

// Bool returns the named boolean, or false if the value is missing or not a boolean.
func (c *Current) Bool(name string) bool { return get[bool](c, name) }

// Time returns the named time, or the zero time if the value is missing or not a time.
func (c *Current) Time(name string) time.Time { return get[time.Time](c, name) }

// Has reports whether the named value exists.
func (c *Current) Has(name string) bool {
	_, ok := c.find(name)
	return ok
}

// Keys returns the names of all values, sorted.
func (c *Current) Keys() []string {
	if s := c.use(); s != nil {
		return s.Keys()
	}
	return nil
}

// Keys returns the names of all attributes, sorted.
func (s *Session) Keys() []string {
	all := s.attributes()
	names := make([]string, 0, all.Len())
	for name := range all.All() {
		names = append(names, name)
	}
	return names
}

// Set stores value as JSON. It returns ErrInvalid if encoding/json cannot marshal it.
func (c *Current) Set(name string, value any) error {
	encoded, err := c.encode(name, value)
	if err != nil {
		return err
	}
	return c.edit(func(s *Session) { s.Set(name, encoded) })
}

func (c *Current) encode(name string, value any) (Value, error) {
	encoded, err := Encode(name, value)
	if err != nil && c.mw != nil && c.mw.OnInvalid != nil {
		c.mw.OnInvalid(c.request, err)
	}
	return encoded, err
}

// Delete removes a value. It does nothing if the value is missing.
func (c *Current) Delete(name string) {
	if s := c.use(); s != nil {
		s.Delete(name)
	}
}

// Add adds n to an integer and returns the sum as seen by this request. The save applies the delta to the latest value,
// so concurrent additions on any node are never lost. A missing or non-integer value counts as 0.
func (c *Current) Add(name string, n int) int {
	_ = c.edit(func(s *Session) { s.Add(name, int64(n)) }) // the next Save returns the same error
	return c.Int(name)
}

// Append appends item to a list, which can be read with [Get]. As with Add, concurrent appends are never lost. A value
// that is not a list is replaced.
func (c *Current) Append(name string, item any) error {
	encoded, err := c.encode(name, item)
	if err != nil {
		return err
	}
	return c.edit(func(s *Session) { s.Append(name, encoded.Data) })
}

// Clear removes all values that the request can see.
func (c *Current) Clear() {
	if s := c.use(); s != nil {
		s.Replace(nil)
	}
}

func (c *Current) find(name string) (Value, bool) {
	if s := c.use(); s != nil {
		return s.find(name)
	}
	return Value{}, false
}
