package caching

import (
	"iter"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"klatch/module/proxy/internal/httpcache"
)

// cacheKey identifies all variants of a URL within a tenant. The url is a result of httpcache.Key.
type cacheKey struct{ tenant, url string }

func (k cacheKey) parse() *url.URL {
	target, err := url.Parse(k.url)
	if err != nil { // cannot happen: the URL was parsed before
		return &url.URL{Path: "/"}
	}
	return target
}

// object is a stored response with its body. It is immutable, except for the atomic fields, pins and gzipBody.
type object struct {
	*httpcache.Response
	body       []byte
	variant    string        // cached Response.Variant
	scopes     []string      // a purge of any of these removes the object
	softScopes []string      // a soft purge of any of these makes the object stale
	counts     *tenantCounts // the tenant's counters

	// epoch and softEpoch are the purge epochs up to which the object has been checked against hard and soft purges.
	// Both start at the epoch at which the fetch began.
	epoch, softEpoch atomic.Uint64

	gzipBody *gzipBody              // nil if the body must not be compressed
	gzipped  atomic.Pointer[object] // see compressor.negotiate

	pins        pins
	via         []string                  // Via field for hits
	status      atomic.Pointer[hitStatus] // Cache-Status of the latest hit; nil before the first
	offered     atomic.Bool               // already offered to the disk tier
	outdated    atomic.Bool               // the disk tier must discard it
	nextRefresh atomic.Int64              // earliest next background refresh, in Unix nanoseconds
}

// length returns the length of o's body in bytes.
func (o *object) length() int64 { return int64(len(o.body)) }

// entry holds the stored objects for one URL. It is immutable.
type entry struct {
	objects   []*object             // variants, newest first
	responses []*httpcache.Response // parallel to objects

	// Hit-for-miss markers. Request collapsing is disabled for all requests until notSharedUntil, and for requests with
	// credentials until notSharedKnownUntil.
	notSharedUntil, notSharedKnownUntil time.Time
}

// notShared reports whether collapsing is disabled for requests with the given credentials.
func (e *entry) notShared(credentials httpcache.Credentials, now time.Time) bool {
	return e != nil &&
		(now.Before(e.notSharedUntil) || credentials != httpcache.Anonymous && now.Before(e.notSharedKnownUntil))
}

// find returns the object that matches a request's header, or nil.
func (e *entry) find(request http.Header) *object {
	response := httpcache.Select(e.responses, request)
	if response == nil {
		return nil
	}
	return e.objects[slices.Index(e.responses, response)]
}

const (
	// maxVariants limits the variants per URL, which together may also use at most 1/variantShare of memory. Any client
	// can create new variants if the origin sends Vary.
	maxVariants  = 64
	variantShare = 16
	// notSharedTime is the lifetime of a hit-for-miss marker.
	notSharedTime = 2 * time.Minute
	// entryOverhead is the approximate size of an empty entry in bytes.
	entryOverhead = 512
)

// entryCache is an otter.Cache. The interface keeps the compiler from instantiating it in every importing package.
type entryCache interface {
	GetIfPresent(cacheKey) (*entry, bool)
	Compute(cacheKey, func(old *entry, found bool) (*entry, otter.ComputeOp)) (*entry, bool)
	ComputeIfPresent(cacheKey, func(old *entry) (*entry, otter.ComputeOp)) (*entry, bool)
	Invalidate(cacheKey) (*entry, bool)
	InvalidateAll()
	All() iter.Seq2[cacheKey, *entry]
	EstimatedSize() int
	WeightedSize() uint64
	StopAllGoroutines() bool
}

// memory is a node's size-bounded in-memory object cache.
type memory struct {
	entries   entryCache
	evictions atomic.Uint64
	maxURL    int // byte limit for all variants of one URL
}

func newMemory(maxBytes uint64) *memory {
	m := &memory{maxURL: int(maxBytes / variantShare)}
	m.entries = otter.Must(&otter.Options[cacheKey, *entry]{
		MaximumWeight: maxBytes,
		Executor:      func(maintain func()) { maintain() }, // saves starting a goroutine for each miss
		OnDeletion: func(e otter.DeletionEvent[cacheKey, *entry]) {
			if e.Cause == otter.CauseOverflow {
				m.evictions.Add(1)
			}
		},
		Weigher: func(key cacheKey, e *entry) uint32 {
			size := entryOverhead + len(key.url)
			for _, o := range e.objects {
				size += o.weight()
			}
			return uint32(min(size, 1<<31))
		},
	})
	return m
}

func (o *object) size() int {
	const perScope = 16 // string header
	size := len(o.body) + o.Response.Size()
	for _, scopes := range [][]string{o.scopes, o.softScopes} {
		for _, scope := range scopes {
			size += perScope + len(scope)
		}
	}
	return size
}

// weight returns the memory that o and its compressed form occupy, in bytes. Unlike size, it can grow.
func (o *object) weight() int {
	if compressed := o.gzipBody.size(); compressed > 0 {
		return o.size() + compressed + o.Response.Size()
	}
	return o.size()
}

// reweigh charges the current weight of a URL's objects to the cache.
func (m *memory) reweigh(key cacheKey) {
	m.entries.ComputeIfPresent(key, func(e *entry) (*entry, otter.ComputeOp) { return e, otter.WriteOp })
}

// get returns the entry of a URL, or nil.
func (m *memory) get(key cacheKey) *entry {
	e, _ := m.entries.GetIfPresent(key)
	return e
}

// put stores o, replacing any object with the same variant unless that one is newer. Request collapsing for the URL is
// disabled until notShared.
func (m *memory) put(key cacheKey, o *object, notShared time.Time) {
	m.entries.Compute(key, func(old *entry, found bool) (*entry, otter.ComputeOp) {
		next := &entry{objects: []*object{o}, notSharedUntil: notShared}
		if found {
			next.notSharedKnownUntil = old.notSharedKnownUntil
			for _, other := range old.objects {
				if other.variant != o.variant {
					next.objects = append(next.objects, other)
				} else if other.newerThan(o) {
					return old, otter.CancelOp
				}
			}
		}
		next.objects = m.limitVariants(next.objects)
		for _, one := range next.objects {
			next.responses = append(next.responses, one.Response)
		}
		return next, otter.WriteOp
	})
}

// limitVariants enforces the per-URL limits by dropping the least recently used objects. The first object is the new
// one and is always kept.
func (m *memory) limitVariants(objects []*object) []*object {
	slices.SortStableFunc(objects[1:], func(a, b *object) int { return b.lastUsed().Compare(a.lastUsed()) })
	size := 0
	for i, o := range objects {
		size += o.weight()
		if i > 0 && (i == maxVariants || size > m.maxURL) {
			return objects[:i]
		}
	}
	return objects
}

// lastUsed returns the time of o's last hit. Objects without hits are backdated to a minute before they arrived, so
// that junk variants are evicted before those in use.
func (o *object) lastUsed() time.Time {
	if hit := o.status.Load(); hit != nil {
		return hit.at
	}
	return o.Received.Add(-time.Minute)
}

func (o *object) newerThan(other *object) bool {
	own, others := o.epoch.Load(), other.epoch.Load()
	return own > others || own == others && o.Requested.After(other.Requested)
}

// drop removes one object.
func (m *memory) drop(key cacheKey, o *object) {
	m.entries.ComputeIfPresent(key, func(old *entry) (*entry, otter.ComputeOp) {
		i := slices.Index(old.objects, o)
		switch {
		case i < 0:
			return old, otter.CancelOp
		case len(old.objects) == 1 && old.notSharedUntil.IsZero() && old.notSharedKnownUntil.IsZero():
			return nil, otter.InvalidateOp
		}
		next := *old
		next.objects = slices.Delete(slices.Clone(old.objects), i, i+1)
		next.responses = slices.Delete(slices.Clone(old.responses), i, i+1)
		return &next, otter.WriteOp
	})
}

// markNotShared sets a hit-for-miss marker: until the given time, requests with at least these credentials are not
// collapsed.
func (m *memory) markNotShared(key cacheKey, credentials httpcache.Credentials, until time.Time) {
	m.entries.Compute(key, func(old *entry, found bool) (*entry, otter.ComputeOp) {
		next := entry{}
		if found {
			next = *old
		}
		if credentials == httpcache.Anonymous {
			next.notSharedUntil = until
		}
		next.notSharedKnownUntil = until
		return &next, otter.WriteOp
	})
}
