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
	{"lpos", -3, lpos, reads},
	{"lpush", -3, push(left, true), writes},
	{"rpush", -3, push(right, true), writes},
	{"lpushx", -3, push(left, false), writes},
	{"rpushx", -3, push(right, false), writes},
	{"lpop", -2, pop(left), writes},
	{"rpop", -2, pop(right), writes},
	{"linsert", 5, linsert, writes},
	{"lset", 4, lset, writes},
	{"lrem", 4, lrem, writes},
	{"ltrim", 4, ltrim, writes},
	{"lmove", 5, lmove, writes | isolated},
	{"rpoplpush", 3, lmove, writes | isolated},
	{"lmpop", -4, popFirst(keyspace.ListValue, "left", "right"), writes | isolated},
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

// find returns the ranks in p at which text occurs. It skips the first skip occurrences, and stops after count of
// them unless count is zero.
func (s sequence) find(text []byte, p interval, skip, count int64) (ranks []int) {
	rank, step := p.from-1, 1
	if p.reverse {
		rank, step = p.to, -1
	}
	for e := range s.elements(p) {
		rank += step
		if !bytes.Equal(e.text, text) {
			continue
		}
		if skip > 0 {
			skip--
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

func linsert(c *call) {
	after := c.end(c.args[1], "before", "after")
	s := c.open(c.args[0], keyspace.ListValue)
	switch ranks := s.find(c.args[2], s.whole(left), 0, 1); {
	case len(ranks) > 0 && after:
		s.replace(ranks[0]+1, ranks[0]+1, c.args[3])
	case len(ranks) > 0:
		s.replace(ranks[0], ranks[0], c.args[3])
	case s.len() > 0:
		c.out.integer(-1)
		return
	}
	c.out.count(s.len())
}

func lrem(c *call) {
	count := max(c.integer(c.args[1]), -math.MaxInt64)
	s := c.open(c.args[0], keyspace.ListValue)
	ranks := s.find(c.args[2], s.whole(count < 0), 0, max(count, -count))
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

func lpos(c *call) {
	rank, count, most := int64(1), int64(-1), int64(-1)
	for option := range slices.Chunk(c.args[2:], 2) {
		switch {
		case len(option) == 1:
			c.fail(errSyntax)
		case is(option[0], "rank"):
			rank = max(c.integer(option[1]), -math.MaxInt64)
			if rank == 0 {
				c.failf("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
					"or use negative to start from the end of the list")
			}
		case is(option[0], "count"):
			count = c.atLeast(0, option[1], errorReply("ERR COUNT can't be negative"))
		case is(option[0], "maxlen"):
			most = c.atLeast(0, option[1], errorReply("ERR MAXLEN can't be negative"))
			if most == 0 {
				most = -1
			}
		default:
			c.fail(errSyntax)
		}
	}
	s := c.open(c.args[0], keyspace.ListValue)
	ranks := s.find(c.args[1], s.whole(rank < 0).limit(0, most), max(rank, -rank)-1, max(count, -count))
	if count >= 0 {
		c.out.array(len(ranks))
	} else if len(ranks) == 0 {
		c.out.null()
	}
	for _, found := range ranks {
		c.out.count(found)
	}
}

// lmove implements LMOVE and RPOPLPUSH.
func lmove(c *call) {
	fromEnd, toEnd := right, left
	if c.name == "lmove" {
		fromEnd, toEnd = c.end(c.args[2], "left", "right"), c.end(c.args[3], "left", "right")
	}
	from := c.open(c.args[0], keyspace.ListValue)
	moved := from.collect(from.whole(fromEnd).limit(0, 1))
	c.out.single(moved)
	if len(moved) == 0 {
		return
	}
	to, rotates := from, bytes.Equal(c.args[0], c.args[1])
	if !rotates {
		to = c.open(c.args[1], keyspace.ListValue)
	}
	to.push(toEnd, moved[0].text) // first, so that a rotated list is never empty and keeps its TTL
	from.cut(from.whole(fromEnd).limit(0, 1))
}
