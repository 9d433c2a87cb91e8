package rules

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"klatch/proto"
)

const (
	maxAttributes    = 10_000
	maxAttributeName = 256 // bytes
)

// edit is what a request has changed and not yet saved.
type edit struct {
	changes  changes
	timeouts timeouts
	cleared  bool // Replace was called: changes deletes every visible attribute that it does not set
}

// applyTo applies e to a cloned record and reports whether that changed.
func (e edit) applyTo(record *proto.Session) bool {
	changed := e.timeouts.applyTo(record)
	return e.changes.applyTo(record) || changed
}

// changes holds unsaved attribute changes by name.
type changes map[string]change

// change is a modification of one attribute. addNumber and appendItems are applied to the latest revision at save time,
// so concurrent requests do not lose updates.
type change struct {
	kind  changeKind
	value *proto.Attribute // for setValue; unique per Set call, so that beyond can compare pointers
	sum   int64            // for addNumber
	items [][]byte         // for appendItems; JSON-encoded
}

type changeKind uint8

const (
	setValue changeKind = iota
	deleteValue
	addNumber
	appendItems
)

// isDelta reports whether the result of c depends on the old value.
func (c change) isDelta() bool { return c.kind == addNumber || c.kind == appendItems }

// apply returns the result of applying c to old, or false if c deletes the attribute. old is zero if the attribute
// does not exist.
func (c change) apply(old proto.Attribute) (proto.Attribute, bool) {
	switch c.kind {
	case setValue:
		return *c.value, true
	case addNumber:
		return jsonValue(strconv.AppendInt(nil, plus(intOf(old), c.sum), 10)), true
	case appendItems:
		return jsonValue(fmt.Appendf(nil, "[%s]", bytes.Join(append(itemsOf(old), c.items...), []byte(",")))), true
	default:
		return proto.Attribute{}, false
	}
}

// then returns a single change equivalent to c followed by next.
func (c change) then(next change) change {
	switch {
	case next.kind == setValue || next.kind == deleteValue:
		return next
	case c.kind == next.kind:
		items := slices.Concat(c.items, next.items)
		return change{kind: c.kind, sum: plus(c.sum, next.sum), items: items}
	default:
		value, _ := c.apply(proto.Attribute{})
		value, _ = next.apply(value)
		return change{value: &value}
	}
}

// beyond returns the part of c that is still unsaved, or false if there is none. saved is what c was when a save began.
func (c change) beyond(saved change) (change, bool) {
	switch {
	case c.kind != saved.kind:
		return c, true
	case c.kind == addNumber:
		return change{kind: addNumber, sum: c.sum - saved.sum}, c.sum != saved.sum
	case c.kind == appendItems:
		return change{kind: appendItems, items: c.items[len(saved.items):]}, len(c.items) > len(saved.items)
	default:
		return c, c.value != saved.value
	}
}

// filter returns the changes to the attributes for which keep returns true. The result is never nil.
func (c changes) filter(keep func(name string) bool) changes {
	kept := changes{}
	for name, made := range c {
		if keep(name) {
			kept[name] = made
		}
	}
	return kept
}

// names returns the sorted names of the changed attributes. The result is never nil.
func (c changes) names() []string {
	names := slices.AppendSeq([]string{}, maps.Keys(c))
	slices.Sort(names)
	return names
}

// add merges later changes into c.
func (c changes) add(later changes) {
	for name, next := range later {
		if first, ok := c[name]; ok {
			next = first.then(next)
		}
		c[name] = next
	}
}

// beyond returns the changes that are still unsaved. saved is what c was when a save began.
func (c changes) beyond(saved changes) changes {
	rest := maps.Clone(c)
	for name, old := range saved {
		if now, ok := c[name]; ok {
			if more, left := now.beyond(old); left {
				rest[name] = more
			} else {
				delete(rest, name)
			}
		}
	}
	return rest
}

// applyTo applies c to the record's attributes and reports whether they changed.
func (c changes) applyTo(record *proto.Session) bool {
	before := record.Attributes
	record.Attributes = c.over(before)
	return !record.Attributes.Equal(before)
}

// over returns attributes with c applied.
func (c changes) over(attributes proto.Attributes) proto.Attributes {
	if len(c) == 0 {
		return attributes
	}
	set, remove := map[string]proto.Attribute{}, map[string]bool{}
	for name, made := range c {
		var old proto.Attribute
		if made.isDelta() { // Get may have to expand the value
			old, _ = attributes.Get(name)
		}
		if value, has := made.apply(old); has {
			set[name] = value
		} else {
			remove[name] = true
		}
	}
	return attributes.With(set, remove)
}

func checkAttributes(attributes proto.Attributes) error {
	if attributes.Len() > maxAttributes {
		return fmt.Errorf("%w: %d attributes, at most %d are allowed", ErrInvalid, attributes.Len(), maxAttributes)
	}
	for name := range attributes.Sizes() {
		if len(name) > maxAttributeName {
			return fmt.Errorf("%w: attribute name of %d bytes, at most %d are allowed",
				ErrInvalid, len(name), maxAttributeName)
		}
	}
	return nil
}

func jsonValue(text []byte) proto.Attribute { return proto.Attribute{Kind: proto.JSON, Data: text} }

// intOf parses v as an integer. It returns 0 if v is not one.
func intOf(v proto.Attribute) int64 {
	n, err := strconv.ParseInt(string(v.Data), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// itemsOf returns the comma-separated elements of v as one item, or nil if v is not a JSON array or is empty. Splitting
// them could take forty times the size of v.
func itemsOf(v proto.Attribute) [][]byte {
	list := bytes.TrimSpace(v.Data)
	if v.Kind != proto.JSON || !json.Valid(v.Data) || list[0] != '[' {
		return nil
	}
	if items := bytes.TrimSpace(list[1 : len(list)-1]); len(items) > 0 {
		return [][]byte{items}
	}
	return nil
}

// plus returns a+b, saturating on overflow.
func plus(a, b int64) int64 {
	switch sum := a + b; {
	case b > 0 && sum < a:
		return math.MaxInt64
	case b < 0 && sum > a:
		return math.MinInt64
	default:
		return sum
	}
}

// timeouts holds the unsaved arguments of SetTimeouts and SetListener. Zero leaves the stored value unchanged.
type timeouts struct {
	idle, absolute time.Duration
	listener       string
}

// applyTo sets the record's timeouts and reports whether they changed.
func (t timeouts) applyTo(record *proto.Session) bool {
	idle := effectiveTimeout(record.Idle, t.idle)
	absolute := effectiveTimeout(record.Absolute, t.absolute)
	listener := cmp.Or(t.listener, record.Listener)
	if idle == record.Idle && absolute == record.Absolute && listener == record.Listener {
		return false
	}
	record.Idle, record.Absolute = idle, absolute
	record.Listener = listener
	return true
}

// effectiveTimeout returns the timeout that results from applying the SetTimeouts argument requested to the stored
// value recorded. A zero result means never.
func effectiveTimeout(recorded, requested time.Duration) time.Duration {
	if requested == 0 {
		return recorded
	}
	return max(requested, 0)
}
