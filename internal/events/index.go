package events

import (
	"hash/maphash"
	"iter"
	"slices"

	"klatch/proto"
)

// index hashes subscribers by topic, so that an event is not compared with all of them: every node handles every event,
// under one lock. Topics share a fixed number of buckets. A map per topic would let clients take unbounded memory,
// since maps never shrink.
type index struct {
	seed    maphash.Seed
	buckets [256]bucket
}

type bucket map[*Subscriber]bool

// anyURL stands for all URL topics of a tenant. They match by prefix, so they must share a bucket.
const anyURL = "*"

func newIndex() *index {
	x := &index{seed: maphash.MakeSeed()}
	for i := range x.buckets {
		x.buckets[i] = bucket{}
	}
	return x
}

func (x *index) bucket(t Topic) bucket {
	t.application = ""
	if t.url != "" {
		t.url = anyURL
	}
	return x.buckets[maphash.Comparable(x.seed, t)%uint64(len(x.buckets))]
}

func (x *index) add(s *Subscriber) {
	for _, t := range s.topics {
		x.bucket(t)[s] = true
	}
}

func (x *index) remove(s *Subscriber) {
	for _, t := range s.topics {
		delete(x.bucket(t), s)
	}
}

// subscribersOf yields each subscriber that has a topic covering e, once. The caller may remove it.
func (x *index) subscribersOf(e proto.Event) iter.Seq[*Subscriber] {
	return func(yield func(*Subscriber) bool) {
		tenant := e.Key.Tenant
		buckets := []bucket{
			x.bucket(Topic{tenant: tenant, all: true}),
			x.bucket(Topic{tenant: tenant, key: e.Key}),
			x.bucket(Topic{tenant: tenant, user: e.User}),
		}
		if len(e.URLs) > 0 {
			buckets = append(buckets, x.bucket(Topic{tenant: tenant, url: anyURL}))
		}
		for i, b := range buckets {
			for s := range b {
				visited := slices.ContainsFunc(buckets[:i], func(earlier bucket) bool { return earlier[s] })
				if !visited && s.covers(e) && !yield(s) {
					return
				}
			}
		}
	}
}
