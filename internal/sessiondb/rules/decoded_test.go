package rules

import (
	"math"
	"testing"
)

func TestOutlineRevealsRemovals(t *testing.T) {
	type user struct {
		Name    string
		Admin   bool `json:"-"`
		Manager *user
		Roles   []string
	}
	cycle := &user{}
	cycle.Manager = cycle
	for name, test := range map[string]struct {
		before, after any
		want          bool
	}{
		"a field becomes false":    {user{Admin: true}, user{}, true},
		"a field becomes nil":      {cycle, &user{}, true},
		"a key is deleted":         {map[any]any{1: math.NaN(), int64(1): 1}, map[any]any{1: 1}, true},
		"a key is added":           {map[int]int{1: 1}, map[int]int{1: 1, 2: 1}, false},
		"a string changes":         {user{Name: "ann"}, user{Name: "bob"}, false},
		"gob has made a slice nil": {user{Roles: []string{"editor"}}, user{}, false},
	} {
		before := string(Outline(test.before).Data)
		after := string(Outline(test.after).Data)
		if got := removedButKept(before, after, before, 0); got != test.want {
			t.Errorf("%s: %s to %s is a removal: got %t, want %t", name, before, after, got, test.want)
		}
	}
}
