package rules

import (
	"strings"
	"testing"
)

func TestRemovedButKeptFindsRemovalsAtAnyDepth(t *testing.T) {
	for _, c := range []struct {
		before, remover, keeper string
		want                    bool
	}{
		{`1`, `null`, `2`, true},
		{`true`, `false`, `true`, true},
		{`{"a":1}`, `{}`, `{"a":2}`, true},
		{`{"a":1}`, `"text"`, `{"\u0061":1}`, true},
		{`1`, `0`, `2`, false},
		{`1`, `null`, `false`, false},
		{`false`, `false`, `true`, false},
		{`[1]`, `[]`, `[1,2]`, false},
		{`{"a":1}`, `{"b":1}`, `{"c":1}`, false},
		{`{}`, `{"a":null}`, `{"a":1}`, false},
	} {
		for depth := range 2 * maxRemovalDepth {
			nest := func(text string) string {
				return strings.Repeat(`{"n":`, depth) + text + strings.Repeat("}", depth)
			}
			got := removedButKept(nest(c.before), nest(c.remover), nest(c.keeper), 0)
			if mayErr := got && depth >= maxRemovalDepth; got != c.want && !mayErr {
				t.Errorf("%+v at depth %d: got %t", c, depth, got)
			}
		}
	}
}
