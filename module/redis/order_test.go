package redis

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
)

// checkOrder returns an error unless the steps are linearizable. Each client's steps must be in the order of sending.
//
// A read is served from memory, and need not see a write that is not yet acknowledged, even if another client has. It
// therefore counts as having begun with that write, unless it follows a write in its pipeline.
func checkOrder(steps []step) error {
	s := search{steps: steps, failed: map[string][]database{}}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.acknowledged(), b.acknowledged()) })
	for _, each := range steps {
		earliest, reads := each.begin, !each.strict()
		for _, other := range steps {
			if reads && other.begin < earliest && other.acknowledged() >= each.begin && other.writes() {
				earliest = other.begin
			}
		}
		s.earliest = append(s.earliest, earliest)
	}
	if s.extend(database{}, nil) {
		return nil
	}
	return fmt.Errorf("no order explains the replies. The longest is\n%sand none of these can follow:\n%s",
		s.describe(s.longest), s.describe(s.candidates(s.mark(s.longest))))
}

// search is the algorithm of Wing and Gong, with the cache from Lowe, "Testing for linearizability" (2017). Unlike
// porcupine, it never backtracks over a read, so that many overlapping reads do not take exponential time.
type search struct {
	steps    []step                // by the time of their acknowledgment
	earliest []int64               // when each may take effect
	failed   map[string][]database // by the result of mark
	longest  []int
}

// extend reports whether the remaining steps can follow those in order, which have led to d.
func (s *search) extend(d database, order []int) bool {
	if len(order) == len(s.steps) {
		return true
	}
	if len(order) > len(s.longest) {
		s.longest = slices.Clone(order)
	}
	done := s.mark(order)
	if slices.ContainsFunc(s.failed[done], func(o database) bool { return maps.EqualFunc(d, o, entry.equal) }) {
		return false
	}
	s.failed[done] = append(s.failed[done], d)
	candidates := s.candidates(done)
	for _, i := range candidates {
		if !s.steps[i].writes() && len(d.after(s.steps[i])) > 0 {
			return s.extend(d, append(order, i))
		}
	}
	for _, i := range candidates {
		for _, next := range d.after(s.steps[i]) {
			if s.extend(next, append(order, i)) {
				return true
			}
		}
	}
	return false
}

// mark returns a byte for each step, which is zero unless the step is in order.
func (s *search) mark(order []int) string {
	done := make([]byte, len(s.steps))
	for _, i := range order {
		done[i] = 1
	}
	return string(done)
}

// candidates returns the steps that may come next. A client's acknowledged strict steps stay in order.
func (s *search) candidates(done string) (next []int) {
	limit := int64(math.MaxInt64)
	pending := map[int]bool{}
	for i, each := range s.steps {
		if done[i] != 0 || s.earliest[i] > limit {
			continue
		}
		limit = min(limit, each.acknowledged())
		ordered := each.strict() && each.replies != nil
		if !ordered || !pending[each.client] {
			next = append(next, i)
		}
		pending[each.client] = pending[each.client] || ordered
	}
	return next
}

func (s *search) describe(order []int) string {
	var text strings.Builder
	for _, i := range order {
		each := s.steps[i]
		var commands []string
		for _, words := range each.commands {
			commands = append(commands, strings.Join(words, " "))
		}
		fmt.Fprintf(&text, "%d to %d µs, client %d: %.30q = %q\n",
			each.begin%1e8, each.end%1e8, each.client, commands, each.replies)
	}
	return text.String()
}

func TestCheckOrderTellsRightFromWrong(t *testing.T) {
	for history, want := range map[string]bool{ // begin and end in milliseconds, reply, command
		"1 4 2 INCR a; 2 3 1 INCR a":                            true,
		"1 2 2 INCR a; 3 4 1 INCR a":                            false,
		"1 9 1 INCR a; 2 3 1 GET a; 4 5 <nil> GET a":            true,
		"1 3 1 INCR a; 4 5 <nil> GET a":                         false,
		"1 2 1 HSET h f 1; 3 4 OK FLUSHDB SYNC; 5 6 1 HGET h f": false,
		"1 3 OK SET a 1 PX 9; 11 11 0 EXISTS a; 11 11 2 INCR a": true,
		"1 3 OK SET a 1 PX 9; 8 9 0 EXISTS a":                   false,
		"1 3 OK SET a 1 PX 9; 12 13 1 EXISTS a":                 false,
		"1 9 1000 STAMP t; 2 3 2000 STAMP t; 10 11 1000 GET t":  false,
	} {
		var steps []step
		for client, text := range strings.Split(history, "; ") {
			words := strings.Fields(text)
			begin, end := 1000*number(words[0]), 1000*number(words[1])
			steps = append(steps, step{client, [][]string{words[3:]}, words[2:3], begin, end, false})
		}
		if err := checkOrder(steps); (err == nil) != want {
			t.Errorf("%s: got %v, want linearizable = %t", history, err, want)
		}
	}
}
