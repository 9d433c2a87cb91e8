package loadgen

import (
	"cmp"
	"slices"
)

// Span is an interval of time, in µs. Spans are comparable only if they come from the same clock.
type Span struct{ From, To int64 }

// Length returns the duration of s.
func (s Span) Length() int64 { return s.To - s.From }

// Overlap returns how much of s is covered by spans, which must come from [Union].
func (s Span) Overlap(spans []Span) (sum int64) {
	first, _ := slices.BinarySearchFunc(spans, s.From, func(o Span, from int64) int { return cmp.Compare(o.To, from) })
	for _, o := range spans[first:] {
		if o.From >= s.To {
			break
		}
		sum += min(o.To, s.To) - max(o.From, s.From)
	}
	return sum
}

// Union returns sorted, disjoint spans that cover the same time as spans.
func Union(spans []Span) (union []Span) {
	byStart := func(a, b Span) int { return cmp.Compare(a.From, b.From) }
	for _, s := range slices.SortedFunc(slices.Values(spans), byStart) {
		if last := len(union) - 1; last >= 0 && s.From <= union[last].To {
			union[last].To = max(union[last].To, s.To)
		} else {
			union = append(union, s)
		}
	}
	return union
}
