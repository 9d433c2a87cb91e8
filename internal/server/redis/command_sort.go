package redis

import (
	"bytes"
	"slices"

	"klatch/proto"
)

// sortOptions are the options of SORT.
type sortOptions struct {
	descending, alpha bool
	offset, count     int64
	by                []byte // the pattern for the values to sort by; "#" for the elements themselves
	unsorted          bool
	get               [][]byte
	store             bool
	destination       []byte
}

func (c *call) sortOptions() sortOptions {
	o := sortOptions{count: -1, by: []byte("#")}
	for args := c.args[1:]; len(args) > 0; args = args[1:] {
		switch word := args[0]; {
		case is(word, "asc"), is(word, "desc"):
			o.descending = is(word, "desc")
		case is(word, "alpha"):
			o.alpha = true
		case is(word, "limit") && len(args) > 2:
			o.offset, o.count, args = max(c.integer(args[1]), 0), c.integer(args[2]), args[2:]
		case is(word, "by") && len(args) > 1:
			o.by, o.unsorted, args = args[1], o.unsorted || !bytes.Contains(args[1], []byte("*")), args[1:]
		case is(word, "get") && len(args) > 1:
			o.get, args = append(o.get, args[1]), args[1:]
		case is(word, "store") && len(args) > 1 && c.has(writes):
			o.store, o.destination, args = true, args[1], args[1:]
		default:
			c.fail(errSyntax)
		}
	}
	if o.get == nil {
		o.get = [][]byte{[]byte("#")}
	}
	return o
}

// sortCommand implements SORT and SORT_RO.
func sortCommand(c *call) {
	o := c.sortOptions()
	s := c.openAny(c.args[0], proto.ListValue, proto.SetValue, proto.SortedSetValue)
	if o.unsorted && s.kind == proto.SetValue && (o.store || c.script) { // Redis makes these deterministic
		o.unsorted, o.alpha, o.by = false, true, []byte("#")
	}
	var selected []element
	if o.unsorted {
		selected = s.collect(s.whole(o.descending).limit(o.offset, o.count))
	} else {
		selected = c.sorted(s, o)
		p := interval{to: len(selected)}.limit(o.offset, o.count)
		selected = selected[p.from:p.to]
	}
	if !o.store {
		c.out.array(len(selected) * len(o.get))
	}
	var stored []element
	for _, e := range selected {
		for _, pattern := range o.get {
			switch text, found := c.lookup(pattern, e.text); {
			case !c.holds(len(stored) * elementBytes):
				return
			case o.store:
				stored = append(stored, element{text: text})
			case found:
				c.out.bulk(text)
			default:
				c.out.null()
				c.fail(c.out.reserve(0))
			}
		}
	}
	if o.store {
		c.store(o.destination, proto.ListValue, stored)
	}
}

// sorted returns all elements of s in the order that o requests.
func (c *call) sorted(s sequence, o sortOptions) []element {
	type row struct {
		element
		weight element
	}
	var rows []row
	for _, e := range s.collect(s.whole(false)) {
		text, found := c.lookup(o.by, e.text)
		weight := element{text: e.text} // equal numbers are ordered by their elements
		var err error
		if !o.alpha {
			weight.score, err = parseDouble(text)
		} else if weight.text = text; !found {
			weight.score = -1 // before the empty string
		}
		if err != nil {
			c.failf("ERR One or more scores can't be converted into double")
		}
		if rows = append(rows, row{e, weight}); !c.holds(2 * len(rows) * elementBytes) {
			return nil
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int {
		switch {
		case c.stopped(): // long values make comparisons expensive
			return 0
		case o.descending:
			return compareElements(b.weight, a.weight)
		}
		return compareElements(a.weight, b.weight)
	})
	all := make([]element, len(rows))
	for i, r := range rows {
		all[i] = r.element
	}
	return all
}

// lookup returns the value that a BY or GET pattern names for an element. "#" is the element itself. Otherwise the
// element replaces the first * to form the key of a string or, if ->field follows, of a hash.
func (c *call) lookup(pattern, text []byte) (value []byte, found bool) {
	if string(pattern) == "#" {
		return text, true
	}
	before, after, ok := bytes.Cut(pattern, []byte("*"))
	if !ok {
		return nil, false
	}
	suffix, field, _ := bytes.Cut(after, []byte("->"))
	if len(field) == 0 {
		suffix = after
	}
	key := slices.Concat(before, text, suffix)
	switch v := c.get(key); {
	case v == nil:
	case v.Type == proto.StringValue && len(field) == 0:
		return v.Members[0], true
	case v.Type == proto.HashValue && len(field) > 0:
		value = c.collection(key, proto.HashValue).Field(field)
	}
	return value, value != nil
}
