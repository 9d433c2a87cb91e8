package resp

import (
	"bytes"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"klatch/module/redis/internal/keyspace"
)

var setCommands = []command{
	{"scard", 2, cardinality(keyspace.SetValue), reads},
	{"sismember", 3, sismember, reads},
	{"smismember", -3, sismember, reads},
	{"smembers", 2, smembers, reads},
	{"srandmember", -2, srandmember, reads},
	{"sscan", -3, scanMembers(keyspace.SetValue), reads},
	{"sunion", -2, combineSets(union), reads},
	{"sinter", -2, combineSets(intersection), reads},
	{"sdiff", -2, combineSets(difference), reads},
	{"sadd", -3, sadd, writes},
	{"srem", -3, removeMembers(keyspace.SetValue), writes},
	{"spop", -2, spop, writes},
	{"smove", 4, smove, writes | isolated},
	{"sunionstore", -3, storeCombined(union), writes | isolated},
	{"sinterstore", -3, storeCombined(intersection), writes | isolated},
	{"sdiffstore", -3, storeCombined(difference), writes | isolated},
}

const (
	errRange    errorReply = "ERR value is out of range"
	errNegative errorReply = errRange + ", must be positive"
)

// cardinality returns the handler for SCARD, ZCARD or LLEN.
func cardinality(kind keyspace.ValueType) func(*call) {
	return func(c *call) { c.out.count(c.open(c.args[0], kind).len()) }
}

// sismember implements SISMEMBER and SMISMEMBER.
func sismember(c *call) {
	s := c.open(c.args[0], keyspace.SetValue)
	if c.name == "smismember" {
		c.out.array(len(c.args) - 1)
	}
	for _, member := range c.args[1:] {
		_, found := s.score(member)
		c.out.truth(found)
	}
}

func smembers(c *call) {
	s := c.open(c.args[0], keyspace.SetValue)
	c.out.members(s.len(), s.elements(s.whole(false)))
}

func sadd(c *call) {
	s, added := c.open(c.args[0], keyspace.SetValue), 0
	for _, member := range c.args[1:] {
		if s.put(element{text: member}) {
			added++
		}
	}
	c.out.count(added)
}

// removeMembers returns the handler for SREM or ZREM.
func removeMembers(kind keyspace.ValueType) func(*call) {
	return func(c *call) {
		s, removed := c.open(c.args[0], kind), 0
		for _, member := range c.args[1:] {
			if s.remove(member) {
				removed++
			}
		}
		c.out.count(removed)
	}
}

func smove(c *call) {
	from, member := c.open(c.args[0], keyspace.SetValue), c.args[2]
	if from.len() == 0 { // Redis ignores the type of the destination
		c.out.count(0)
		return
	}
	to := c.open(c.args[1], keyspace.SetValue)
	if _, found := from.score(member); c.proceedIf(found) && !bytes.Equal(c.args[0], c.args[1]) {
		from.remove(member)
		to.put(element{text: member})
	}
}

// random samples elements as randomRanks does. If count covers them all, they are in order.
func (s sequence) random(count int64) (chosen []element) {
	if count >= int64(s.len()) {
		return s.collect(s.whole(false))
	}
	for rank := range s.call.randomRanks(s.len(), count) {
		chosen = append(chosen, s.at(rank))
	}
	return chosen
}

// maxRandom caps the size of a sample in which duplicates are allowed.
const maxRandom = 100_000

// randomRanks samples count of n ranks without replacement or, if count is negative, -count with replacement. It
// reserves the memory for as many elements.
func (c *call) randomRanks(n int, count int64) iter.Seq[int] {
	return func(yield func(int) bool) {
		if n > 0 && count < -maxRandom {
			c.fail(errRange)
		}
		// This is a partial Fisher-Yates shuffle. It records only the displaced ranks, so its cost follows count.
		displaced := map[int]int{} // from a position to the distance of the rank that now occupies it
		for i, left := 0, n; left > 0 && int64(i) < max(count, -count) && c.holds(i*elementBytes); i++ {
			at := rand.IntN(left)
			if !yield(at + displaced[at]) {
				return
			}
			if count > 0 {
				left--
				displaced[at] = left + displaced[left] - at
			}
		}
	}
}

// single writes the first element, or null if there is none.
func (r *reply) single(all []element) {
	if len(all) == 0 {
		r.null()
	} else {
		r.bulk(all[0].text)
	}
}

func srandmember(c *call) {
	if len(c.args) == 1 {
		c.out.single(c.open(c.args[0], keyspace.SetValue).random(1))
		return
	}
	if len(c.args) > 2 {
		c.fail(errSyntax)
	}
	count := c.integer(c.args[1])
	if count == math.MinInt64 {
		c.failf("%s, value must between %d and %d", errRange, -math.MaxInt64, math.MaxInt64)
	}
	chosen := c.open(c.args[0], keyspace.SetValue).random(count)
	c.out.elements(len(chosen), slices.Values(chosen), bare)
}

// popCount parses the optional count of SPOP, ZPOPMIN, LPOP and their siblings, which defaults to 1.
func (c *call) popCount(tooMany error) (count int64, given bool) {
	if len(c.args) == 1 {
		return 1, false
	}
	if len(c.args) > 2 {
		c.fail(tooMany)
	}
	count, ok := integer(c.args[1])
	if !ok || count < 0 {
		c.fail(errNegative)
		return 0, true
	}
	return count, true
}

func spop(c *call) {
	count, given := c.popCount(errSyntax)
	s := c.open(c.args[0], keyspace.SetValue)
	chosen := s.random(count)
	if given {
		c.out.members(len(chosen), slices.Values(chosen))
	} else {
		c.out.single(chosen)
	}
	if len(chosen) == s.len() {
		s.cut(s.whole(false))
		return
	}
	for _, e := range chosen {
		s.remove(e.text)
	}
}

// scanMembers returns the handler for HSCAN, SSCAN or ZSCAN.
func scanMembers(kind keyspace.ValueType) func(*call) {
	return func(c *call) {
		cursor := c.cursor(c.args[1])
		s, o := c.open(c.args[0], kind), scanOptions{}
		if s.len() > 0 { // Redis ignores the options if the key does not exist
			o = c.scanOptions(c.args[2:])
		}
		count := int(min(o.count, int64(s.len())))
		c.holds(count * elementBytes)
		items, next := s.items.Scan(s.prefix(), cursor, count)
		var found [][]byte
		for _, item := range items {
			if !c.matches(o.match, item.Key) {
				continue
			}
			found = append(found, item.Key)
			if kind == keyspace.SortedSetValue {
				found = append(found, []byte(formatDouble(keyspace.DecodeScore(item.Data))))
			} else if kind == keyspace.HashValue {
				found = append(found, item.Data)
			}
		}
		c.out.array(2)
		c.out.text(strconv.FormatUint(next, 10))
		c.out.array(len(found))
		c.out.bulks(found)
	}
}
