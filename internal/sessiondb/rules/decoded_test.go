package rules

import (
	"math"
	"math/big"
	"testing"
	"time"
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

func TestChangesReallyIgnoresOnlyTheTime(t *testing.T) {
	type item struct{ Name string }
	type state struct {
		Seen    time.Time
		Token   string
		Balance *big.Int
		Rate    float64
		Items   []*item
	}
	now := time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)
	stateAt := func(seen time.Time) state {
		return state{seen, "4f1c9a7e41b2d8c3", big.NewInt(10), math.Inf(1), []*item{{"tea"}}}
	}
	r := Rules{Common: Common{Now: now}, Settings: &Settings{Independent: []string{"default"}}}
	for name, test := range map[string]struct {
		change func(*state)
		want   bool
	}{
		"only the time":       {func(*state) {}, false},
		"a token":             {func(s *state) { s.Token = "b2d8c34f1c9a7e41" }, true},
		"a distant time":      {func(s *state) { s.Seen = now.AddDate(5, 0, 0) }, true},
		"an unexported field": {func(s *state) { s.Balance = big.NewInt(9) }, true},
		"a number":            {func(s *state) { s.Rate = math.Inf(-1) }, true},
		"a list's item":       {func(s *state) { s.Items[0].Name = "jam" }, true},
	} {
		next := stateAt(now)
		test.change(&next)
		before := map[string]any{"state": stateAt(now.Add(-time.Minute)), "at": now.Unix() - 60, "flash": "Saved."}
		after := map[string]any{"state": next, "at": now.Unix(), "_flash": []any{"Hello."}}
		if got := r.ChangesReally(before, after); got != test.want {
			t.Errorf("%s: ChangesReally() = %t, want %t", name, got, test.want)
		}
	}
}
