package resp

import (
	"bytes"
	"iter"
	"slices"

	"klatch/internal/budget"
	"klatch/module/redis/internal/keyspace"
)

// sequence is a list, set or sorted set, seen as elements that are addressed by rank. It maps them to the items of a
// collection as follows:
//
//   - A list has an item for each element, without a key.
//   - A set has an item for each member, with the key [keyspace.MemberKey].
//   - A sorted set of n members has two indexes. The first n items map byMember + MemberKey to the score, and the next
//     n have the keys byScore + score + member. Its ranks are those of the second index.
type sequence struct {
	items *collection
	kind  keyspace.ValueType
	call  *call
}

// The prefixes of a sorted set's indexes.
const (
	byMember = 'm'
	byScore  = 's'
)

// element is an element of a sequence. The members of a set have the score 1, as ZINTERSTORE defines.
type element struct {
	text  []byte
	score float64
}

// elementBytes estimates the working memory for each element that a command collects, not counting its text.
const elementBytes = 96

// open returns the sequence at key, which is empty if the key does not exist. Any other type fails the call.
func (c *call) open(key []byte, kind keyspace.ValueType) sequence {
	return sequence{c.collection(key, kind), kind, c}
}

// holds reserves working memory of the given size in bytes, and reports whether the call may continue.
func (c *call) holds(size int) bool {
	c.fail(c.out.hold(budget.Excess(size)))
	return !c.stopped()
}

// len returns the number of elements.
func (s sequence) len() int {
	if s.kind == keyspace.SortedSetValue {
		return s.items.Len() / 2
	}
	return s.items.Len()
}

// first returns the position in s.items of the element with rank zero.
func (s sequence) first() int { return s.items.Len() - s.len() }

// interval is the ranks [from, to), to be visited in descending order if reverse is set.
type interval struct {
	from, to int
	reverse  bool
}

func (p interval) len() int { return p.to - p.from }

// limit returns what is left of p after skipping offset ranks and keeping count, or all if count is negative.
func (p interval) limit(offset, count int64) interval {
	skip := int(min(offset, int64(p.len())))
	keep := p.len() - skip
	if count >= 0 {
		keep = int(min(count, int64(keep)))
	}
	if p.reverse {
		return interval{p.to - skip - keep, p.to - skip, true}
	}
	return interval{p.from + skip, p.from + skip + keep, false}
}

// whole returns the interval of all elements.
func (s sequence) whole(reverse bool) interval { return interval{0, s.len(), reverse} }

// openRanks is like open, and also returns the interval from one index to another, inclusive. Negative indexes count
// from the end.
func (c *call) openRanks(key []byte, kind keyspace.ValueType, from, to []byte, reverse bool) (sequence, interval) {
	start, stop := c.integer(from), c.integer(to)
	s := c.open(key, kind)
	n := int64(s.len())
	if start < 0 {
		start = max(start+n, 0)
	}
	if stop < 0 {
		stop += n
	}
	if start > min(stop, n) {
		return s, interval{}
	}
	return s, s.whole(reverse).limit(start, min(stop, n)-start+1)
}

// elements iterates over p, until the call stops. The sequence must not change meanwhile.
func (s sequence) elements(p interval) iter.Seq[element] {
	return func(yield func(element) bool) {
		for item := range s.items.Range(s.first()+p.from, s.first()+p.to, p.reverse) {
			s.call.fail(s.call.out.err)
			if s.call.err != nil || !yield(s.decode(item)) {
				return
			}
		}
	}
}

// decode returns the element that an item stands for.
func (s sequence) decode(item keyspace.Item) element {
	switch {
	case s.kind == keyspace.ListValue:
		return element{text: item.Data}
	case s.kind == keyspace.SetValue:
		return element{keyspace.MemberName(item.Key), 1}
	case item.Key[0] == byMember:
		return element{keyspace.MemberName(item.Key[1:]), keyspace.DecodeScore(item.Data)}
	}
	return element{item.Key[1+keyspace.ScoreBytes:], keyspace.DecodeScore(item.Key[1:])}
}

// at returns the element with the given rank.
func (s sequence) at(rank int) element {
	for e := range s.elements(interval{from: rank, to: rank + 1}) {
		return e
	}
	return element{} // the call has failed
}

// collect returns the elements in p.
func (s sequence) collect(p interval) []element {
	if !s.call.holds(p.len() * elementBytes) {
		return nil
	}
	return slices.AppendSeq(make([]element, 0, p.len()), s.elements(p))
}

// prefix returns the prefix of the keys by which members are found.
func (s sequence) prefix() []byte {
	if s.kind == keyspace.SortedSetValue {
		return []byte{byMember}
	}
	return nil
}

func (s sequence) memberKey(member []byte) []byte { return keyspace.MemberKey(s.prefix(), member) }

// scoreKey returns the key of e in a sorted set's second index.
func scoreKey(e element) []byte {
	key := append(make([]byte, 0, 1+keyspace.ScoreBytes+len(e.text)), byScore)
	return append(keyspace.AppendScore(key, e.score), e.text...)
}

// score looks up a member of a set or sorted set.
func (s sequence) score(member []byte) (score float64, found bool) {
	if _, item, found := s.items.Search(s.memberKey(member)); found {
		return s.decode(item).score, true
	}
	return 0, false
}

// put adds a member to a set or sorted set, or changes its score. It reports whether the member is new.
func (s sequence) put(e element) (added bool) {
	item := keyspace.Item{Key: s.memberKey(e.text)}
	at, old, found := s.items.Search(item.Key)
	if s.kind == keyspace.SetValue {
		if !found {
			s.items.Splice(at, at, item)
		}
		return !found
	}
	item.Data = keyspace.AppendScore(nil, e.score)
	if found {
		s.items.Splice(at, at+1, item)
		s.deleteItem(scoreKey(s.decode(old)))
	} else {
		s.items.Splice(at, at, item)
	}
	item = keyspace.Item{Key: scoreKey(e)}
	at, _, _ = s.items.Search(item.Key)
	s.items.Splice(at, at, item)
	return !found
}

// remove removes a member from a set or sorted set, and reports whether it was there.
func (s sequence) remove(member []byte) bool {
	item, found := s.deleteItem(s.memberKey(member))
	if found && s.kind == keyspace.SortedSetValue {
		s.deleteItem(scoreKey(s.decode(item)))
	}
	return found
}

func (s sequence) deleteItem(key []byte) (item keyspace.Item, found bool) {
	at, item, found := s.items.Search(key)
	if found {
		s.items.Splice(at, at+1)
	}
	return item, found
}

// cut removes the elements in p.
func (s sequence) cut(p interval) {
	switch {
	case p.len() == 0:
	case p.len() == s.len():
		s.items.Splice(0, s.items.Len())
	case s.kind == keyspace.SortedSetValue:
		removed := s.collect(p)
		s.items.Splice(s.first()+p.from, s.first()+p.to)
		for _, e := range removed {
			s.deleteItem(s.memberKey(e.text))
		}
	default:
		s.items.Splice(p.from, p.to)
	}
}

// storeSet replaces key, whatever its type and TTL, with a set or sorted set of distinct members, and replies with
// their number.
func (c *call) storeSet(key []byte, kind keyspace.ValueType, all []element) {
	c.out.count(len(all))
	c.set(key, nil)
	s, size := c.open(key, kind), 0
	var items []keyspace.Item
	for _, e := range all {
		size += 2 * (elementBytes + len(e.text))
		if !c.holds(size) {
			return
		}
		member := keyspace.Item{Key: s.memberKey(e.text)}
		if kind == keyspace.SortedSetValue {
			member.Data = keyspace.AppendScore(nil, e.score)
			items = append(items, keyspace.Item{Key: scoreKey(e)})
		}
		items = append(items, member)
	}
	slices.SortFunc(items, func(a, b keyspace.Item) int { return bytes.Compare(a.Key, b.Key) })
	s.items.Splice(0, 0, items...)
}

// layout is the form of the elements in a reply.
type layout int

const (
	bare   layout = iota // without scores
	flat                 // each followed by its score
	nested               // each in an array with its score
)

// layout returns the usual layout for the client's protocol.
func (r *reply) layout(withScores bool) layout {
	switch {
	case !withScores:
		return bare
	case r.resp3:
		return nested
	}
	return flat
}

// elements writes an array of the n elements that all yields.
func (r *reply) elements(n int, all iter.Seq[element], form layout) {
	if form == flat {
		n *= 2
	}
	r.array(n)
	for e := range all {
		if form == nested {
			r.array(2)
		}
		r.bulk(e.text)
		if form != bare {
			r.double(e.score)
		}
	}
}

// members writes a set of the n elements that all yields.
func (r *reply) members(n int, all iter.Seq[element]) {
	r.set(n)
	for e := range all {
		r.bulk(e.text)
	}
}
