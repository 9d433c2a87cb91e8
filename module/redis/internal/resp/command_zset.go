package resp

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"strconv"

	"klatch/module/redis/internal/keyspace"
)

var sortedSetCommands = []command{
	{"zcard", 2, cardinality(keyspace.SortedSetValue), reads},
	{"zscore", 3, zscore, reads},
	{"zmscore", -3, zscore, reads},
	{"zrank", 3, zrank, reads},
	{"zrevrank", 3, zrank, reads},
	{"zcount", 4, zcount, reads},
	{"zrange", -4, zrange(anyRange, false), reads},
	{"zrevrange", -4, zrange(rankRange, true), reads},
	{"zrangebyscore", -4, zrange(scoreRange, false), reads},
	{"zrevrangebyscore", -4, zrange(scoreRange, true), reads},
	{"zscan", -3, scanMembers(keyspace.SortedSetValue), reads},
	{"zadd", -4, zadd, writes},
	{"zincrby", 4, zadd, writes},
	{"zrem", -3, removeMembers(keyspace.SortedSetValue), writes},
	{"zremrangebyrank", 4, zremrange(rankRange), writes},
	{"zremrangebyscore", 4, zremrange(scoreRange), writes},
	{"zpopmin", -2, zpop, writes},
	{"zpopmax", -2, zpop, writes},
	{"zinterstore", -4, zinterstore, writes | isolated},
}

// zscore implements ZSCORE and ZMSCORE.
func zscore(c *call) {
	s := c.open(c.args[0], keyspace.SortedSetValue)
	if c.name == "zmscore" {
		c.out.array(len(c.args) - 1)
	}
	for _, member := range c.args[1:] {
		if score, found := s.score(member); found {
			c.out.double(score)
		} else {
			c.out.null()
		}
	}
}

// zrank implements ZRANK and ZREVRANK.
func zrank(c *call) {
	s := c.open(c.args[0], keyspace.SortedSetValue)
	switch score, found := s.score(c.args[1]); {
	case !found:
		c.out.null()
	case c.name == "zrank":
		c.out.count(s.rank(element{c.args[1], score}))
	default:
		c.out.count(s.len() - 1 - s.rank(element{c.args[1], score}))
	}
}

// rank returns the number of elements that precede e in a sorted set.
func (s sequence) rank(e element) int {
	at, _, _ := s.items.Search(scoreKey(e))
	return max(at-s.first(), 0) // a failed call finds nothing
}

// addOptions are the options of ZADD.
type addOptions struct{ onlyNew, onlyOld, greater, less, countChanged, increment bool }

// addOptions parses the options of ZADD, and returns the scores and members that follow them.
func (c *call) addOptions() (o addOptions, pairs [][]byte) {
	o.increment = c.name == "zincrby"
options:
	for pairs = c.args[1:]; len(pairs) > 0; pairs = pairs[1:] {
		switch word := pairs[0]; {
		case is(word, "nx"):
			o.onlyNew = true
		case is(word, "xx"):
			o.onlyOld = true
		case is(word, "gt"):
			o.greater = true
		case is(word, "lt"):
			o.less = true
		case is(word, "ch"):
			o.countChanged = true
		case is(word, "incr"):
			o.increment = true
		default:
			break options
		}
	}
	switch {
	case len(pairs) == 0 || len(pairs)%2 != 0:
		c.fail(errSyntax)
	case o.onlyNew && o.onlyOld:
		c.failf("ERR XX and NX options at the same time are not compatible")
	case o.onlyNew && (o.greater || o.less), o.greater && o.less:
		c.failf("ERR GT, LT, and/or NX options at the same time are not compatible")
	case o.increment && len(pairs) > 2:
		c.failf("ERR INCR option supports a single increment-element pair")
	}
	return o, pairs
}

// zadd implements ZADD and ZINCRBY.
func zadd(c *call) {
	o, pairs := c.addOptions()
	for pair := range slices.Chunk(pairs, 2) { // an invalid score must leave the earlier members unchanged
		c.double(pair[0], errNotFloat)
	}
	s := c.open(c.args[0], keyspace.SortedSetValue)
	counted := 0
	applied := false
	var score float64
	for ; len(pairs) > 0 && !c.stopped(); pairs = pairs[2:] {
		score = c.double(pairs[0], errNotFloat)
		old, found := s.score(pairs[1])
		if found && o.onlyNew || !found && o.onlyOld {
			continue
		}
		if found && o.increment {
			score += old
			if math.IsNaN(score) {
				c.failf("ERR resulting score is not a number (NaN)")
			}
		}
		if found && (o.greater && score <= old || o.less && score >= old) {
			continue
		}
		applied = true
		if (!found || score != old) && (s.put(element{pairs[1], score}) || o.countChanged) {
			counted++
		}
	}
	switch {
	case !o.increment:
		c.out.count(counted)
	case applied:
		c.out.double(score)
	default:
		c.out.null()
	}
}

// rangeKind says what the bounds of a range are.
type rangeKind int

const (
	anyRange rangeKind = iota // chosen by the command's options
	rankRange
	scoreRange
)

// openRange parses the bounds of a range, and returns the sorted set at key with the interval that they select. start
// and stop are in the order of the visit.
func (c *call) openRange(key []byte, by rangeKind, start, stop []byte, reverse bool) (sequence, interval) {
	if by == rankRange {
		return c.openRanks(key, keyspace.SortedSetValue, start, stop, reverse)
	}
	if reverse {
		start, stop = stop, start
	}
	low, high := c.scoreBound(start, false), c.scoreBound(stop, true)
	s := c.open(key, keyspace.SortedSetValue)
	if c.err != nil {
		return s, interval{}
	}
	from := low(s)
	return s, interval{from, max(from, high(s)), reverse}
}

// bound is one end of a range. It returns the number of elements below that end.
type bound func(sequence) int

// scoreBound parses a score, which is exclusive if it follows a parenthesis.
func (c *call) scoreBound(text []byte, upper bool) bound {
	text, exclusive := bytes.CutPrefix(text, []byte("("))
	score, err := parseDouble(text)
	if errors.Is(err, strconv.ErrSyntax) {
		c.failf("ERR min or max is not a float")
	}
	if exclusive != upper { // the elements with this very score are below the bound
		if math.IsInf(score, 1) {
			return sequence.len
		}
		score = math.Nextafter(score, math.Inf(1))
	}
	return func(s sequence) int { return s.rank(element{score: score}) }
}

func zcount(c *call) {
	_, p := c.openRange(c.args[0], scoreRange, c.args[1], c.args[2], false)
	c.out.count(p.len())
}

// zremrange returns the handler for ZREMRANGEBYRANK or ZREMRANGEBYSCORE.
func zremrange(by rangeKind) func(*call) {
	return func(c *call) {
		s, p := c.openRange(c.args[0], by, c.args[1], c.args[2], false)
		c.out.count(p.len())
		s.cut(p)
	}
}

// rangeOptions are the options of ZRANGE.
type rangeOptions struct {
	by                  rangeKind
	reverse, withScores bool
	offset, count       int64
}

// parse applies args to o. Only ZRANGE itself accepts REV and BYSCORE.
func (o *rangeOptions) parse(c *call, args [][]byte) {
	for reversible := o.by == anyRange; len(args) > 0; args = args[1:] {
		switch {
		case is(args[0], "withscores"):
			o.withScores = true
		case is(args[0], "limit") && len(args) > 2:
			o.offset = c.integer(args[1])
			o.count = c.integer(args[2])
			args = args[2:]
		case is(args[0], "rev") && reversible && !o.reverse:
			o.reverse = true
		case is(args[0], "byscore") && o.by == anyRange:
			o.by = scoreRange
		case is(args[0], "bylex") && o.by == anyRange:
			c.unsupported("zrange|bylex")
			c.fail(errUnsupported("zrange bylex"))
		default:
			c.fail(errSyntax)
		}
	}
	o.by = max(o.by, rankRange)
	switch {
	case o.by == rankRange && o.count != -1:
		c.failf("%s, LIMIT is only supported in combination with either BYSCORE or BYLEX", errSyntax)
	case o.by == rankRange:
		o.offset = 0
	case o.offset < 0:
		o.offset, o.count = 0, 0
	}
}

// zrange returns the handler for ZRANGE or one of its older variants.
func zrange(by rangeKind, reverse bool) func(*call) {
	return func(c *call) {
		o := rangeOptions{by: by, reverse: reverse, count: -1}
		o.parse(c, c.args[3:])
		s, p := c.openRange(c.args[0], o.by, c.args[1], c.args[2], o.reverse)
		p = p.limit(o.offset, o.count)
		c.out.elements(p.len(), s.elements(p), c.out.layout(o.withScores))
	}
}

// pop removes up to count elements from one end, and replies with an array of them.
func (s sequence) pop(count int64, last bool, form layout) {
	p := s.whole(last).limit(0, count)
	s.call.out.elements(p.len(), s.elements(p), form)
	s.cut(p)
}

// zpop implements ZPOPMIN and ZPOPMAX.
func zpop(c *call) {
	count, given := c.popCount(errSyntax)
	form := flat
	if given {
		form = c.out.layout(true)
	}
	c.open(c.args[0], keyspace.SortedSetValue).pop(count, c.name == "zpopmax", form)
}
