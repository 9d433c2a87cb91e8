package resp

import (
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
	return func(c *call) { c.storeSet(c.args[0], c.combine(op, c.args[1:])) }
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
