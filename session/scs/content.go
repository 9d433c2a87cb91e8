package scs

import (
	"fmt"
	"maps"
	"reflect"
	"time"
)

// content is the decoded form of an scs session. It is immutable.
type content struct {
	deadline time.Time
	values   map[string]any
	user     string // the user that Options.User finds in values; set only by Store.decode
}

func (s *Store) decode(b []byte) (content, error) {
	deadline, values, err := s.codec.Decode(b)
	if err != nil {
		return content{}, fmt.Errorf("decoding the session (does Options.Codec match SessionManager.Codec?): %w", err)
	}
	decoded := content{deadline: deadline, values: values}
	if s.user != nil {
		decoded.user = s.user(values)
	}
	return decoded, nil
}

func (s *Store) encode(c content) ([]byte, error) {
	b, err := s.codec.Encode(c.deadline, c.values)
	if err != nil {
		return nil, fmt.Errorf("encoding the session: %w", err)
	}
	return b, nil
}

func (c content) equal(other content) bool {
	return c.deadline.Equal(other.deadline) && maps.EqualFunc(c.values, other.values, reflect.DeepEqual)
}

// includes reports whether c has all values of other.
func (c content) includes(other content) bool {
	for name, value := range other.values {
		if !reflect.DeepEqual(c.values[name], value) {
			return false
		}
	}
	return true
}

// sharesKeyWith reports whether c and other have a key in common.
func (c content) sharesKeyWith(other content) bool {
	for name := range other.values {
		if _, found := c.values[name]; found {
			return true
		}
	}
	return false
}

// with returns a copy of c in which each of the given keys has its value from other. A key that other lacks is deleted.
func (c content) with(keys []string, other content) content {
	values := map[string]any{}
	maps.Copy(values, c.values)
	for _, key := range keys {
		delete(values, key)
		if value, exists := other.values[key]; exists {
			values[key] = value
		}
	}
	return content{deadline: c.deadline, values: values}
}
