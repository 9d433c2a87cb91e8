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
	return c.deadline.Equal(other.deadline) && len(c.values) == len(other.values) && len(c.since(other).set) == 0
}

// changes is the difference between two contents.
type changes struct {
	deadline *time.Time // nil if unchanged
	set      map[string]any
	removed  []string
}

// since returns the changes that turn base into c.
func (c content) since(base content) changes {
	made := changes{set: map[string]any{}}
	if !c.deadline.Equal(base.deadline) {
		made.deadline = &c.deadline
	}
	for name, value := range c.values {
		if before, had := base.values[name]; !had || !reflect.DeepEqual(before, value) {
			made.set[name] = value
		}
	}
	for name := range base.values {
		if _, has := c.values[name]; !has {
			made.removed = append(made.removed, name)
		}
	}
	return made
}

// onto returns newest with the changes applied.
func (m changes) onto(newest content) content {
	merged := content{deadline: newest.deadline, values: maps.Clone(newest.values)}
	if m.deadline != nil {
		merged.deadline = *m.deadline
	}
	if merged.values == nil {
		merged.values = map[string]any{}
	}
	maps.Copy(merged.values, m.set)
	for _, name := range m.removed {
		delete(merged.values, name)
	}
	return merged
}
