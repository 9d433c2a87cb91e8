package record

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"klatch/internal/record/sketch"
	"klatch/proto"
)

const (
	// MaxRanked is the length of a node's rankings. It exceeds what operators see, so that their sum is accurate.
	MaxRanked = 100
	// minHotSamples keeps a key that was sampled by chance from looking hot.
	minHotSamples = 3
)

// The indexes of sketch.Counts, in the sketch of hot keys and in that of contended ones.
const (
	readCount, writeCount    = 0, 1
	waitCount, conflictCount = 0, 1
)

// Ranked is a record in a ranking. Each ranking sets only its own figures.
type Ranked struct {
	Key  proto.Key
	Name string // see Kind.Name

	Bytes            int64   // see Kind.Measure
	Reads, Writes    float64 // per second, estimated from samples
	Waits, Conflicts uint64  // see Table.Waited; writes that lost a compare-and-swap
}

// Rank sorts the records of one ranking, highest first, and returns the first n.
func Rank(all []Ranked, n int) []Ranked {
	score := func(r Ranked) float64 { return float64(r.Bytes) + r.Reads + r.Writes + float64(r.Waits+r.Conflicts) }
	slices.SortFunc(all, func(a, b Ranked) int {
		return cmp.Or(cmp.Compare(score(b), score(a)), cmp.Compare(a.Key.ID, b.Key.ID))
	})
	return all[:min(len(all), n)]
}

// activity counts the use of keys on this node.
type activity struct {
	sampler        sketch.Sampler // for hot
	hot, contended *sketch.Sketch
}

// sampleRead counts a read, whose serial number is n. It neither allocates nor blocks, and does not retain key.
func (e *Engine) sampleRead(n uint64, key proto.Key, now time.Time) {
	if weight := e.activity.sampler.Pick(n); weight > 0 {
		e.countSample(key, sketch.Counts{readCount: weight}, now)
	}
}

func (e *Engine) countSample(key proto.Key, counts sketch.Counts, now time.Time) {
	age := now.Sub(e.created)
	e.activity.sampler.Took(age)
	e.activity.hot.TryAdd(key, counts, age)
}

// sampleWrite counts a committed write.
func (e *Engine) sampleWrite(key proto.Key, now time.Time) {
	if weight := e.activity.sampler.Pick(rand.Uint64()); weight > 0 {
		e.countSample(key, sketch.Counts{writeCount: weight}, now)
	}
}

// Waited reports that a client has found a record locked, for [Engine.Contended]. value supplies the record's name,
// since a lock may be gone by the time that an operator looks. It may be the zero value.
func (t *Table[V]) Waited(key proto.Key, value V) {
	t.countContention(key, value, sketch.Counts{waitCount: 1})
}

func (t *Table[V]) countContention(key proto.Key, value V, counts sketch.Counts) {
	if name, visible := t.name(key, value); visible {
		t.engine.activity.contended.Add(key, name, counts, t.engine.Now().Sub(t.engine.created))
	}
}

// Busiest returns up to [MaxRanked] keys of a tenant, or of all if it is empty, that this node has read and written
// most in the last one to two minutes. A key with less than about 0.4 % of the node's operations may be missing.
func (e *Engine) Busiest(tenant string) []Ranked {
	return e.rank(e.activity.hot, tenant, func(item sketch.Item, seconds float64) (Ranked, bool) {
		reads, writes := float64(item.Counts[readCount]), float64(item.Counts[writeCount])
		return Ranked{Reads: reads / seconds, Writes: writes / seconds}, item.Samples >= minHotSamples
	})
}

// Contended is like [Engine.Busiest], for the keys with the most lock waits and write conflicts.
func (e *Engine) Contended(tenant string) []Ranked {
	return e.rank(e.activity.contended, tenant, func(item sketch.Item, _ float64) (Ranked, bool) {
		r := Ranked{Waits: item.Counts[waitCount], Conflicts: item.Counts[conflictCount]}
		return r, r.Waits > 0 || r.Conflicts > 1 // a blind write of an uncached key conflicts once, even if uncontended
	})
}

// rank returns the ranking of a sketch. pick converts an item that covers some seconds, or rejects it.
func (e *Engine) rank(
	s *sketch.Sketch, tenant string, pick func(item sketch.Item, seconds float64) (Ranked, bool),
) (all []Ranked) {
	items, covered := s.Items(e.Now().Sub(e.created))
	for key, item := range items {
		t, ok := e.table(key.Kind)
		r, picked := pick(item, max(covered.Seconds(), 1))
		if !ok || !picked || tenant != "" && key.Tenant != tenant {
			continue
		}
		if name, visible := t.cachedName(key); visible {
			r.Key, r.Name = key, cmp.Or(item.Name, name)
			all = append(all, r)
		}
	}
	return Rank(all, MaxRanked)
}

// name applies Kind.Name.
func (t *Table[V]) name(key proto.Key, value V) (name string, visible bool) {
	if t.kind.Name == nil {
		return "", key.Kind.Class() != proto.ClusterMetadata
	}
	return t.kind.Name(key, value)
}

func (t *Table[V]) cachedName(key proto.Key) (name string, visible bool) {
	var value V
	if entry, ok := t.Inspect(key); ok {
		value = entry.Value
	}
	return t.name(key, value)
}
