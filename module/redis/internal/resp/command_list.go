package resp

import (
	"bytes"
	"math"
	"slices"

	"klatch/module/redis/internal/keyspace"
)

var listCommands = []command{
	{"llen", 2, cardinality(keyspace.ListValue), reads},
	{"lindex", 3, lindex, reads},
	{"lrange", 4, lrange, reads},
	{"lpush", -3, push(left, true), writes},
	{"rpush", -3, push(right, true), writes},
	{"lpushx", -3, push(left, false), writes},
	{"rpushx", -3, push(right, false), writes},
	{"lpop", -2, pop(left), writes},
	{"rpop", -2, pop(right), writes},
	{"lset", 4, lset, writes},
	{"lrem", 4, lrem, writes},
	{"ltrim", 4, ltrim, writes},
}

// The ends of a list, as values of interval.reverse.
const left, right = false, true

// replace replaces the ranks [from, to) of a list with texts.
func (s sequence) replace(from, to int, texts ...[]byte) {
	if !s.call.holds(len(texts) * elementBytes) {
		return
	}
	items := make([]keyspace.Item, len(texts))
	for i, text := range texts {
		items[i].Data = text
	}
	s.items.Splice(from, to, items...)
}

// push adds texts to one end of a list, one after the other.
func (s sequence) push(toRight bool, texts ...[]byte) {
	at := s.len()
	if !toRight {
		at = 0
		texts = slices.Clone(texts) // the command may be retried
		slices.Reverse(texts)
	}
	s.replace(at, at, texts...)
}

// index parses an index into a list. A negative one counts from the end.
func (s sequence) index(text []byte) (rank int, ok bool) {
	i, n := s.call.integer(text), int64(s.len())
	if i < 0 {
		i += n
	}
	return int(i), i >= 0 && i < n
}

// find returns the ranks in p at which text occurs. It stops after count of them, unless count is zero.
func (s sequence) find(text []byte, p interval, count int64) (ranks []int) {
	rank, step := p.from-1, 1
	if p.reverse {
		rank, step = p.to, -1
	}
	for e := range s.elements(p) {
		rank += step
		if !bytes.Equal(e.text, text) {
			continue
		}
		ranks = append(ranks, rank)
		if int64(len(ranks)) == count || !s.call.holds(len(ranks)*elementBytes) {
			break
		}
	}
	return ranks
}

// push returns the handler for LPUSH, RPUSH or, if it must not create the list, LPUSHX or RPUSHX.
func push(end, create bool) func(*call) {
	return func(c *call) {
		s := c.open(c.args[0], keyspace.ListValue)
		if create || s.len() > 0 {
			s.push(end, c.args[1:]...)
		}
		c.out.count(s.len())
	}
}

// pop returns the handler for LPOP or RPOP.
func pop(end bool) func(*call) {
	return func(c *call) {
		var tooMany error
		if len(c.args) > 2 {
			tooMany = errArguments(c.name)
		}
		count, given := c.popCount(tooMany)
		switch s := c.open(c.args[0], keyspace.ListValue); {
		case !given:
			p := s.whole(end).limit(0, 1)
			c.out.single(s.collect(p))
			s.cut(p)
		case s.len() == 0:
			c.out.noArray()
		default:
			s.pop(count, end, bare)
		}
	}
}

func lindex(c *call) {
	if s := c.open(c.args[0], keyspace.ListValue); s.len() > 0 { // Redis ignores the index if the key does not exist
		if rank, ok := s.index(c.args[1]); ok {
			c.out.bulk(s.at(rank).text)
			return
		}
	}
	c.out.null()
}

func lset(c *call) {
	s := c.open(c.args[0], keyspace.ListValue)
	if s.len() == 0 {
		c.fail(errNoKey)
	} else if rank, ok := s.index(c.args[1]); !ok {
		c.failf("ERR index out of range")
	} else {
		s.replace(rank, rank+1, c.args[2])
		c.out.ok()
	}
}

func lrange(c *call) {
	s, p := c.openRanks(c.args[0], keyspace.ListValue, c.args[1], c.args[2], false)
	c.out.elements(p.len(), s.elements(p), bare)
}

func ltrim(c *call) {
	s, p := c.openRanks(c.args[0], keyspace.ListValue, c.args[1], c.args[2], false)
	s.cut(interval{from: p.to, to: s.len()})
	s.cut(interval{to: p.from})
	c.out.ok()
}

func lrem(c *call) {
	count := max(c.integer(c.args[1]), -math.MaxInt64)
	s := c.open(c.args[0], keyspace.ListValue)
	ranks := s.find(c.args[2], s.whole(count < 0), max(count, -count))
	c.out.count(len(ranks))
	slices.Sort(ranks)
	for to := len(ranks); to > 0; { // each run of adjacent ranks, last first, so that the others stay valid
		from := to - 1
		for from > 0 && ranks[from-1] == ranks[from]-1 {
			from--
		}
		s.cut(interval{from: ranks[from], to: ranks[to-1] + 1})
		to = from
	}
}
