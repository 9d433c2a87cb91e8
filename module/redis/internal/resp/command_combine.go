package resp

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"klatch/module/redis/internal/keyspace"
)

// This file implements the unions, intersections and differences of both sets and sorted sets.

// operator is a way to combine sets.
type operator int

const (
	union operator = iota
	intersection
	difference
)

// output says what a command does with its result.
type output int

const (
	toReply output = iota
	toKey          // stores it in the key that is the first argument
	toCount        // replies with its size
)

// operands returns the arguments that follow the destination key, if there is one.
func (c *call) operands(out output) [][]byte {
	if out == toKey {
		return c.args[1:]
	}
	return c.args
}

// combination is a parsed command that combines sets.
type combination struct {
	operator
	inputs    []input
	aggregate func(total, score float64) float64
	limit     int64 // on the size of an intersection; zero for none
}

// input is an operand of a combination.
type input struct {
	sequence
	weight float64
}

// combination opens keys, each of which must have one of the given types, and applies the defaults.
func (c *call) combination(op operator, keys [][]byte, kinds ...keyspace.ValueType) *combination {
	m := &combination{operator: op, aggregate: aggregates["sum"]}
	for _, key := range keys {
		if c.holds(len(m.inputs) * elementBytes) {
			m.inputs = append(m.inputs, input{c.openAny(key, kinds...), 1})
		}
	}
	return m
}

// aggregates holds the functions that AGGREGATE selects. total is never NaN, but score may be.
var aggregates = map[string]func(total, score float64) float64{
	"sum": func(total, score float64) float64 { return unlessNaN(total+score, 0) },
	"min": func(total, score float64) float64 { return unlessNaN(min(total, score), total) },
	"max": func(total, score float64) float64 { return unlessNaN(max(total, score), total) },
}

func unlessNaN(f, instead float64) float64 {
	if math.IsNaN(f) {
		return instead
	}
	return f
}

// combine returns the result of m, in no particular order.
func (c *call) combine(m *combination) (result []element) {
	if c.err != nil {
		return nil
	}
	if m.operator != difference { // this also decides how sums are rounded, and Redis does the same
		slices.SortStableFunc(m.inputs, func(a, b input) int { return a.len() - b.len() })
	}
	if m.operator == union {
		return c.unite(m)
	}
	first, others := m.inputs[0], slices.DeleteFunc(m.inputs[1:], func(in input) bool { return in.len() == 0 })
candidates:
	for e := range first.elements(first.whole(false)) {
		e.score = unlessNaN(e.score*first.weight, 0)
		for _, other := range others {
			score, found := other.score(e.text)
			if found != (m.operator == intersection) {
				continue candidates
			}
			if found {
				e.score = m.aggregate(e.score, float64(score*other.weight)) // the conversion prevents a fused add
			}
		}
		result = append(result, e)
		if int64(len(result)) == m.limit || !c.holds(len(result)*elementBytes) {
			break
		}
	}
	return result
}

func (c *call) unite(m *combination) (result []element) {
	positions, size := map[string]int{}, 0
	for _, in := range m.inputs {
		for e := range in.elements(in.whole(false)) {
			e.score = unlessNaN(e.score*in.weight, 0)
			if i, seen := positions[string(e.text)]; seen {
				result[i].score = m.aggregate(result[i].score, e.score)
				continue
			}
			size += elementBytes + len(e.text)
			if c.holds(size) {
				positions[string(e.text)] = len(result)
				result = append(result, e)
			}
		}
	}
	return result
}

// combineSets returns the handler for SUNION, SINTER, SDIFF or one of their STORE forms.
func combineSets(op operator, out output) func(*call) {
	return func(c *call) {
		result := c.combine(c.combination(op, c.operands(out), keyspace.SetValue))
		if out == toKey {
			c.store(c.args[0], keyspace.SetValue, result)
		} else {
			c.out.members(len(result), slices.Values(result))
		}
	}
}

// countedKeys splits args into n keys and the options that follow. If there are fewer, the call fails with tooFew.
func (c *call) countedKeys(n int64, args [][]byte, tooFew error) (keys, options [][]byte) {
	if n > int64(len(args)) {
		c.fail(tooFew)
	}
	if c.err != nil {
		return nil, nil
	}
	return args[:n], args[n:]
}

func sintercard(c *call) {
	keys, options := c.countedKeys(c.atLeast(1, c.args[0], errNumKeys), c.args[1:], errKeyCount)
	var limit int64
	for option := range slices.Chunk(options, 2) {
		if len(option) == 2 && is(option[0], "limit") {
			limit = c.atLeast(0, option[1], errLimit)
		} else {
			c.fail(errSyntax)
		}
	}
	m := c.combination(intersection, keys, keyspace.SetValue)
	m.limit = limit
	c.out.count(len(c.combine(m)))
}

// combineSorted returns the handler for ZUNION, ZINTER, ZDIFF, one of their STORE forms, or ZINTERCARD.
func combineSorted(op operator, out output) func(*call) {
	return func(c *call) {
		args := c.operands(out)
		n := c.integer(args[0])
		if n < 1 {
			c.failf("ERR at least 1 input key is needed for '%s' command", c.name)
		}
		keys, options := c.countedKeys(n, args[1:], errSyntax)
		m := c.combination(op, keys, keyspace.SortedSetValue, keyspace.SetValue)
		withScores := c.combineOptions(m, out, options)
		switch result := c.combine(m); out {
		case toKey:
			c.store(c.args[0], keyspace.SortedSetValue, result)
		case toCount:
			c.out.count(len(result))
		default:
			slices.SortFunc(result, compareElements)
			c.out.elements(len(result), slices.Values(result), c.out.layout(withScores))
		}
	}
}

// compareElements orders elements as a sorted set does.
func compareElements(a, b element) int {
	if a.score != b.score {
		return cmp.Compare(a.score, b.score)
	}
	return bytes.Compare(a.text, b.text)
}

// combineOptions parses the options of a sorted-set combination into m.
func (c *call) combineOptions(m *combination, out output, args [][]byte) (withScores bool) {
	weighted := m.operator != difference && out != toCount
	for ; len(args) > 0 && c.err == nil; args = args[1:] {
		switch {
		case weighted && is(args[0], "weights") && len(args) > len(m.inputs):
			for i := range m.inputs {
				m.inputs[i].weight = c.double(args[1], errorReply("ERR weight value is not a float"))
				args = args[1:]
			}
		case weighted && is(args[0], "aggregate") && len(args) > 1:
			m.aggregate = aggregates[string(bytes.ToLower(args[1]))]
			args = args[1:]
			if m.aggregate == nil {
				c.fail(errSyntax)
			}
		case out == toReply && is(args[0], "withscores"):
			withScores = true
		case out == toCount && is(args[0], "limit") && len(args) > 1:
			m.limit = c.atLeast(0, args[1], errLimit)
			args = args[1:]
		default:
			c.fail(errSyntax)
		}
	}
	return withScores
}
