package scs

import (
	"fmt"
	"maps"
	"reflect"
	"time"
)

// content is a session as scs sees it. It is immutable.
type content struct {
	deadline time.Time
	values   map[string]any
}

func (s *Store) decode(b []byte) (content, error) {
	deadline, values, err := s.codec.Decode(b)
	if err != nil {
		return content{}, fmt.Errorf("decoding the session (does Options.Codec match SessionManager.Codec?): %w", err)
	}
	return content{deadline: deadline, values: values}, nil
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

// mergeInto returns newest with the changes applied that turn base into c.
func (c content) mergeInto(newest, base content) content {
	merged := content{deadline: newest.deadline, values: map[string]any{}}
	maps.Copy(merged.values, newest.values)
	if !c.deadline.Equal(base.deadline) {
		merged.deadline = c.deadline
	}
	for name, value := range c.values {
		if before, had := base.values[name]; !had || !reflect.DeepEqual(before, value) {
			merged.values[name] = value
		}
	}
	for name := range base.values {
		if _, has := c.values[name]; !has {
			delete(merged.values, name)
		}
	}
	return merged
}
