package session

import (
	"encoding/json"
	"fmt"
	"time"

	"klatch/proto"
)

// source is a [Current] or a [Session].
type source interface {
	find(name string) (Value, bool)
}

// Encode returns value as JSON, or ErrInvalid if encoding/json cannot encode it. name appears in the error.
func Encode(name string, value any) (Value, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return Value{}, fmt.Errorf("%w: value %.64q: %w", ErrInvalid, name, err)
	}
	return JSON(text), nil
}

// Get returns a value as a T, or the zero value if it is missing. If the value cannot be decoded into a T, Get returns the zero
// value and ErrInvalid. Values are stored as JSON.
func Get[T any](s source, name string) (T, error) {
	var value T
	stored, ok := s.find(name)
	if !ok {
		return value, nil
	}
	if text, wanted := any(&value).(*string); wanted && stored.Kind == proto.Opaque {
		*text = string(stored.Data)
		return value, nil
	}
	if err := json.Unmarshal(stored.Data, &value); err != nil {
		var zero T // Unmarshal may have set a part of value
		return zero, fmt.Errorf("%w: value %.64q is not a valid %T: %w", ErrInvalid, name, zero, err)
	}
	return value, nil
}

// get is Get without the error.
func get[T any](c *Current, name string) T {
	value, _ := Get[T](c, name)
	return value
}

// String returns a text, or "" if the value is missing or no text.
func (c *Current) String(name string) string { return get[string](c, name) }

// Int returns a whole number, or 0 if the value is missing or no whole number.
func (c *Current) Int(name string) int { return get[int](c, name) }

// Bool returns a boolean, or false if the value is missing or no boolean.
func (c *Current) Bool(name string) bool { return get[bool](c, name) }

// Time returns a time, or the zero time if the value is missing or no time.
func (c *Current) Time(name string) time.Time { return get[time.Time](c, name) }

// Has reports whether there is a value with this name.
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

// Set sets a value of any type that encoding/json can write. It fails with ErrInvalid for other types.
func (c *Current) Set(name string, value any) error {
	encoded, err := Encode(name, value)
	if err != nil {
		return err
	}
	return c.edit(func(s *Session) { s.Set(name, encoded) })
}

// Delete removes a value. It does nothing if the value is missing.
func (c *Current) Delete(name string) {
	if s := c.use(); s != nil {
		s.Delete(name)
	}
}

// Add adds n to a whole number and returns the sum as this request sees it. The save adds n to the newest value, so no addition
// of a parallel request is lost, on any node. If the value is missing or no whole number, it counts as 0.
func (c *Current) Add(name string, n int) int {
	_ = c.edit(func(s *Session) { s.Add(name, int64(n)) }) // the next Save returns the same error
	return c.Int(name)
}

// Append adds an item to the end of a list. Like Add, it loses no items of parallel requests. Read the list with [Get]. If the
// value is no list, Append replaces it.
func (c *Current) Append(name string, item any) error {
	encoded, err := Encode(name, item)
	if err != nil {
		return err
	}
	return c.edit(func(s *Session) { s.Append(name, encoded.Data) })
}

// Pop returns a text and removes it. Use it for a message that the next page shows once.
func (c *Current) Pop(name string) string {
	text := c.String(name)
	if c.Has(name) { // deleting a missing value could remove one that a parallel request sets
		c.Delete(name)
	}
	return text
}

func (c *Current) find(name string) (Value, bool) {
	if s := c.use(); s != nil {
		return s.find(name)
	}
	return Value{}, false
}
