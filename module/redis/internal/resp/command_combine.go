package resp

import (
	"math"
	"slices"

	"klatch/module/redis/internal/keyspace"
)

// operator combines one or more sets. The result is in no particular order.
type operator func(c *call, sets []sequence) []element

// combineSets returns the handler for SUNION, SINTER or SDIFF.
func combineSets(op operator) func(*call) {
	return func(c *call) {
		result := c.combine(op, c.args)
		c.out.members(len(result), slices.Values(result))
	}
}

// storeCombined returns the handler for SUNIONSTORE, SINTERSTORE or SDIFFSTORE.
func storeCombined(op operator) func(*call) {
	return func(c *call) { c.storeSet(c.args[0], keyspace.SetValue, c.combine(op, c.args[1:])) }
}

// combine applies op to the sets at keys.
func (c *call) combine(op operator, keys [][]byte) []element {
	var sets []sequence
	for _, key := range keys {
		if c.holds(len(sets) * elementBytes) {
			sets = append(sets, c.open(key, keyspace.SetValue))
		}
	}
	if c.err != nil {
		return nil
	}
	return op(c, sets)
}

func union(c *call, sets []sequence) (result []element) {
	seen, size := map[string]bool{}, 0
	for _, s := range sets {
		for e := range s.elements(s.whole(false)) {
			if seen[string(e.text)] {
				continue
			}
			size += elementBytes + len(e.text)
			if c.holds(size) {
				seen[string(e.text)] = true
				result = append(result, e)
			}
		}
	}
	return result
}

func intersection(c *call, sets []sequence) []element {
	slices.SortFunc(sets, func(a, b sequence) int { return a.len() - b.len() }) // only the first is read in full
	return c.filter(sets[0], sets[1:], true)
}

func difference(c *call, sets []sequence) []element {
	others := slices.DeleteFunc(sets[1:], func(s sequence) bool { return s.len() == 0 })
	return c.filter(sets[0], others, false)
}

// filter returns the members of s that are in all of others or, unless present is set, in none of them.
func (c *call) filter(s sequence, others []sequence, present bool) (result []element) {
candidates:
	for e := range s.elements(s.whole(false)) {
		for _, other := range others {
			if _, found := other.score(e.text); found != present {
				continue candidates
			}
		}
		result = append(result, e)
		if !c.holds(len(result) * elementBytes) {
			break
		}
	}
	return result
}

// weighted is an input of ZINTERSTORE.
type weighted struct {
	sequence
	weight float64
}

// aggregate combines the scores of a member. total is never NaN, but score may be.
type aggregate func(total, score float64) float64

var aggregates = map[string]aggregate{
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

// zinterstore implements ZINTERSTORE, with which Symfony's Semaphore removes expired holders.
func zinterstore(c *call) {
	inputs := c.openWeighted(c.integer(c.args[1]), c.args[2:])
	combine := c.weightOptions(inputs, c.args[2+len(inputs):])
	if c.err != nil {
		return
	}
	// Only the first is read in full. The order also decides how sums are rounded, and is that of Redis.
	slices.SortStableFunc(inputs, func(a, b weighted) int { return a.len() - b.len() })
	first := inputs[0]
	var result []element
candidates:
	for e := range first.elements(first.whole(false)) {
		e.score = unlessNaN(e.score*first.weight, 0)
		for _, other := range inputs[1:] {
			score, found := other.score(e.text)
			if !found {
				continue candidates
			}
			e.score = combine(e.score, score*other.weight)
		}
		result = append(result, e)
		if !c.holds(len(result) * elementBytes) {
			break
		}
	}
	c.storeSet(c.args[0], keyspace.SortedSetValue, result)
}

// openWeighted opens the sets or sorted sets that the first n arguments name, each with the weight 1.
func (c *call) openWeighted(n int64, args [][]byte) (inputs []weighted) {
	if n < 1 {
		c.failf("ERR at least 1 input key is needed for '%s' command", c.name)
	} else if n > int64(len(args)) {
		c.fail(errSyntax)
	}
	for i := 0; i < int(n) && c.holds(i*elementBytes); i++ {
		kind := keyspace.SortedSetValue
		if v := c.get(args[i]); v != nil && v.Type == keyspace.SetValue {
			kind = keyspace.SetValue
		}
		inputs = append(inputs, weighted{c.open(args[i], kind), 1})
	}
	return inputs
}

// weightOptions parses WEIGHTS into inputs, and returns the function that AGGREGATE selects.
func (c *call) weightOptions(inputs []weighted, args [][]byte) aggregate {
	combine := aggregates["sum"]
	for len(args) > 0 && c.err == nil {
		switch {
		case is(args[0], "weights") && len(args) > len(inputs):
			for i := range inputs {
				inputs[i].weight = c.double(args[1+i], errorReply("ERR weight value is not a float"))
			}
			args = args[1+len(inputs):]
		case is(args[0], "aggregate") && len(args) > 1:
			combine = aggregates[string(lower(args[1]))]
			if combine == nil {
				c.fail(errSyntax)
			}
			args = args[2:]
		default:
			c.fail(errSyntax)
		}
	}
	return combine
}
