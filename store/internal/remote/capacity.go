package remote

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// Capacity is the maximum total size of the records, in bytes. It is far below etcd's quota, so that existing sessions
// can always be saved. It is a variable for tests.
var Capacity int64 = 2 << 30

// DiskReserve is the free space, in bytes, that a member's disk must keep. etcd allocates 64 MiB at a time and fails if
// it cannot.
const DiskReserve = 192 << 20

var errNoDisk = &store.RefusedError{
	Reason: "the disk of the store is full: make room on it",
	Cause:  fmt.Errorf("%w: less than %d MiB are free", store.ErrNoSpace, DiskReserve>>20),
}

const (
	fullText   = "the store is full, so it rejects new sessions and documents until others expire or are deleted"
	fullAdvice = "shorten the timeouts, or use a larger store"
)

var errFull = &store.RefusedError{Reason: fullText + ": " + fullAdvice, Cause: store.ErrFull}

// Observe updates the store's capacity status and the members' progress from the nodes' states.
func (c *Client) Observe(replies map[string]State) {
	c.observeProgress(replies)
	c.observePositions(replies)
	noDisk := false
	for _, reply := range replies {
		noDisk = noDisk || reply.NoDisk
	}
	c.noDisk.Store(noDisk)
	leader, led := Best(replies)
	if !led {
		return
	}
	if leader.Used != 0 {
		c.used.Store(leader.Used)
	}
	fullness, advice := c.scarcest(replies)
	c.fullness.Store(math.Float64bits(fullness))
	percent := int(100 * fullness)
	full := percent >= 100 || (percent >= 95 && c.full.Load())
	c.full.Store(full)
	text := ""
	if full {
		text = fullText + ": " + advice
	} else if percent >= 80 {
		text = fmt.Sprintf("the store is %d%% full, and rejects new documents at 85%% and new sessions at 95%%: %s",
			percent, advice)
	}
	c.peering.Problems.Set(health.StoreFull, text)
}

// scarcest returns the fullness of whatever runs out first, the database or a member's memory, and how to make room.
func (c *Client) scarcest(replies map[string]State) (fullness float64, advice string) {
	fullness = float64(c.used.Load()) / float64(Capacity)
	advice = fullAdvice
	for _, address := range slices.Sorted(maps.Keys(replies)) { // of equal members, always name the same one
		if reply := replies[address]; reply.IndexFullness > fullness {
			fullness = reply.IndexFullness
			advice = fmt.Sprintf("give more memory to the nodes that hold the data, starting with %s, %s",
				reply.Node, fullAdvice)
		}
	}
	return fullness, advice
}

// Full reports whether the store has no room for new sessions and documents.
func (c *Client) Full() bool { return c.full.Load() }

// RefuseWrites makes this node reject writes because of a full disk, until [Client.Observe] clears the condition.
func (c *Client) RefuseWrites() { c.noDisk.Store(true) }

// check returns an error if a node's disk is full, or if the store is full and changes would add client data.
// Metadata is exempt, because there is little of it and destroying a session writes some. So is a cache, because
// flushing it may have to create a record; package quota stops it earlier. Rotating a session ID replaces a record, so
// it needs no extra space.
func (c *Client) check(changes ...store.Change) error {
	if c.noDisk.Load() {
		return errNoDisk
	}
	if !c.full.Load() {
		return nil
	}
	added, replaced := 0, 0
	for _, change := range changes {
		switch {
		case change.Verb == store.Check:
		case change.Key.Kind.Class() != proto.ClientData, change.Key.Kind.Quota().Class == proto.CacheQuota:
		case change.CAS == store.Absent:
			added++
		default:
			replaced++
		}
	}
	if added > replaced {
		return errFull
	}
	return nil
}

// Put implements store.Store.
func (c *Client) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := c.check(store.Change{Verb: store.Put, Key: key, PutOptions: opts}); err != nil {
		return 0, fmt.Errorf("put %s: %w", key, err)
	}
	return c.Store.Put(ctx, key, value, opts)
}

// Transact implements store.Store.
func (c *Client) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := c.check(changes...); err != nil {
		return nil, fmt.Errorf("change %d records: %w", len(changes), err)
	}
	return c.Store.Transact(ctx, changes)
}

// Capacity implements store.Bounded.
func (c *Client) Capacity(context.Context) (int64, error) { return Capacity, nil }

// Fullness implements store.Gauged. It follows the members' last reports on the database and on their memory.
func (c *Client) Fullness(context.Context) (float64, error) {
	return math.Float64frombits(c.fullness.Load()), nil
}
