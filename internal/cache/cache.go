// Package cache implements the read-through cache behind klatch.Cache, which documents its behavior.
//
// Each node keeps its own entries. On a miss, the node calls the owner of the key (see [cluster.Owner]), which loads
// the value once and returns it to all nodes that need it. If that fails, the node loads the value itself.
// Invalidations are purges: see package purge.
//
// Misses, refreshes and requests from peers all take the same path, and so obey the same limits:
//
//   - A flight is the load of one key, which its readers wait for (flight.go).
//   - A job runs the flights that began together, and sends their keys to the owners (job.go, peer.go).
//   - A call is one invocation of the application's load function (call.go).
//
// All of that works on interface values. [Cache] adds the types (typed.go).
package cache

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"klatch/internal/clock"
	"klatch/internal/document"
	"klatch/internal/purge"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// A cache is limited by memory if it knows the sizes of its entries, and otherwise by their number.
const (
	defaultMaxBytes   = 64 << 20
	defaultMaxEntries = 10_000
)

// applyDefaults applies the defaults and limits of the options.
func (d *definition) applyDefaults() {
	o := &d.opts
	o.TTL = cmp.Or(o.TTL, 10*time.Minute)
	o.StaleIfError = min(max(o.StaleIfError, 0), purge.DefaultLifetime/2)
	o.MaxLoads = cmp.Or(o.MaxLoads, 16)
	o.SoftTimeout = cmp.Or(o.SoftTimeout, 3*time.Second)
	o.LoadTimeout = min(cmp.Or(o.LoadTimeout, 10*time.Second), maxLoadTimeout)
	if d.knowsSizes() {
		o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	} else {
		o.MaxEntries = cmp.Or(o.MaxEntries, defaultMaxEntries)
	}
}

// knowsSizes reports whether the memory of an entry can be determined.
func (d *definition) knowsSizes() bool {
	return d.opts.Weigher != nil || selfContained(d.keyType) && selfContained(d.valueType)
}

func (d *definition) validate() error {
	o := &d.opts
	if (o.Marshal == nil) != (o.Unmarshal == nil) {
		return errors.New("needs both Marshal and Unmarshal, or none")
	}
	if o.MaxLoads < 0 || o.MaxEntries < 0 || o.MaxStale < 0 || o.SoftTimeout < 0 || o.LoadTimeout < 0 {
		return errors.New("has a negative MaxLoads, MaxEntries, MaxStale, SoftTimeout or LoadTimeout")
	}
	if o.MaxBytes > 0 && !d.knowsSizes() {
		return errors.New("cannot measure its key or value type for MaxBytes: set Weigher, or use MaxEntries instead")
	}
	return nil
}

// ErrNotFound is what a load function returns for a key without a value.
var ErrNotFound = document.ErrNotFound

// core is a [Cache] without its types. It is safe for concurrent use.
type core struct {
	definition
	space  string // namespaces the purge generations in the store
	hub    *Hub
	purges *purge.Register
	shares bool   // keys and values can be sent to peers
	format string // names the program's build, the types and the codec; peers share values only if it matches
	stats  *counters

	// values holds the entries by the hash of their keys, so that a hit need not allocate an interface value for its
	// key. Keys with the same hash displace each other; the seed is random, so clients cannot provoke that.
	values entryTable

	// slots has a channel for each depth (see depth.go), with an element for each call that counts toward MaxLoads.
	slots     [maxDepth]chan struct{}
	abandoned chan struct{} // has an element for each call that has outlived LoadTimeout
	stalled   atomic.Bool   // the latest load timed out, so peers should not depend on this node

	// serial numbers the flights in the order in which they begin.
	serial atomic.Uint64

	mu      sync.Mutex        // guards the fields below, and makes finishing a flight atomic with caching its result
	flights map[any][]*flight // oldest first; a flight is listed until its job is done with it
	due     []any             // keys that wait for their refresh
}

// spacePrefix prefixes the names under which caches store their purge generations. It cannot collide with a tenant
// name.
const spacePrefix = "cache:"

// Space returns the name under which a cache stores its purge generations. A name that cannot be part of a store key,
// because it is long or has a slash, is replaced by its escaped beginning and its hash.
func Space(name string) string {
	space := spacePrefix + name
	if utf8.ValidString(space) && store.CheckKey(proto.PurgesKey(space)) == nil {
		return space
	}
	hash := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%.40s#%x", spacePrefix, url.PathEscape(name), hash[:16])
}

// open implements [New].
func (h *Hub) open(d definition) untyped {
	if err := d.validate(); err != nil {
		panic(fmt.Sprintf("klatch: the cache %q %v", d.name, err))
	}
	d.applyDefaults()
	format := fmt.Sprintf("%s %s %s", h.build(), d.keyType, d.valueType)
	if d.opts.Marshal == nil && portable(d.valueType) {
		format += " msgpack"
		d.opts.Marshal, d.opts.Unmarshal = marshalValue, unmarshalValue
	}
	c := &core{
		definition: d, space: Space(d.name), hub: h, purges: h.purges,
		shares: portable(d.keyType) && d.opts.Marshal != nil, format: format, stats: new(counters),
		abandoned: make(chan struct{}, maxAbandoned), flights: map[any][]*flight{},
	}
	for depth := range c.slots {
		c.slots[depth] = make(chan struct{}, d.opts.MaxLoads)
	}
	c.values = c.newValues()
	if !h.add(d.name, c) {
		panic(fmt.Sprintf("klatch: this node already has a cache with the name %q", d.name))
	}
	if c.opts.MaxStale > 0 {
		c.purges.AllowStale(c.space, c.opts.MaxStale)
	}
	return c
}

// hit is like inMemory, and counts the read if there is an entry.
func (c *core) hit(ctx context.Context, hash uint64, now clock.Instant) *entry {
	found := c.inMemory(ctx, hash, now)
	if found != nil {
		c.stats.hits.add(1)
		c.countStale(found)
	}
	return found
}

// miss is like await, and counts the reads.
func (c *core) miss(ctx context.Context, keys []any) ([]*entry, error) {
	c.stats.misses.Add(uint64(len(keys)))
	loaded, err := c.await(ctx, keys, want{depth: depthOf(ctx)})
	for _, found := range loaded {
		if found != nil {
			c.countStale(found)
		}
	}
	return loaded, err
}

// inMemory returns the valid cached entry for the hash of a key, or nil. The caller must compare the entry's key.
// inMemory schedules a refresh if the entry is close to expiry.
func (c *core) inMemory(ctx context.Context, hash uint64, now clock.Instant) *entry {
	found, ok := c.values.GetIfPresent(hash)
	if !ok {
		return nil
	}
	age := now.Since(found.asOf)
	if age >= found.expires || !c.purges.Holds(found.checked.Load(), now) && !c.valid(ctx, found) {
		return nil
	}
	if age >= found.refresh && !found.refreshing.Load() && found.refreshing.CompareAndSwap(false, true) {
		c.refreshSoon(found.pair.key(), min(refreshWindow, found.ttl/50))
	}
	return found
}

// refreshWindow is how long a refresh waits for other keys to share its batch.
const refreshWindow = 10 * time.Millisecond

// refreshSoon reloads key in the background, together with all keys that become due within the delay.
func (c *core) refreshSoon(key any, delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.due = append(c.due, key)
	if len(c.due) > 1 {
		return
	}
	time.AfterFunc(delay, func() {
		c.mu.Lock()
		keys := c.due
		c.due = nil
		c.mu.Unlock()
		c.begin(c.hub.life, keys, want{refresh: true}) // counts as a reader that never leaves
	})
}

// valid reports whether found has not been invalidated since its load began. It returns false if that cannot be
// determined.
func (c *core) valid(ctx context.Context, found *entry) bool {
	view, err := c.purges.View(ctx, c.space)
	if err != nil || !c.alive(found) {
		return false
	}
	found.checked.Store(view)
	return true
}

// alive reports whether found has survived the invalidations that this node knows of. Unlike valid, it never reads the
// store.
func (c *core) alive(found *entry) bool {
	return c.purges.Alive(c.space, found.epoch, found.scopes...)
}

// startSpan starts a span that is labeled with the cache's name. The caller must end it.
func (c *core) startSpan(ctx context.Context, name string) (context.Context, tracing.Span) {
	ctx, span := tracing.Start(ctx, name)
	span.Label("klatch.cache", c.name)
	return ctx, span
}
