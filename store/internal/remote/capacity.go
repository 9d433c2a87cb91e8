package remote

import (
	"context"
	"fmt"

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

var errFull = &store.RefusedError{
	Reason: "the store is full, so it rejects new sessions and documents until others expire or are deleted: " +
		"shorten their timeouts, or use a larger store",
	Cause: store.ErrFull,
}

// Observe updates the store's capacity status and the members' progress from the nodes' states.
func (c *Client) Observe(replies map[string]State) {
	c.observeProgress(replies)
	noDisk := false
	for _, reply := range replies {
		noDisk = noDisk || reply.NoDisk
	}
	c.noDisk.Store(noDisk)
	leader, led := Best(replies)
	if !led || leader.Used == 0 {
		return
	}
	c.used.Store(leader.Used)
	percent := leader.Used * 100 / Capacity
	text := ""
	full := percent >= 100 || percent >= 95 && c.full.Load()
	c.full.Store(full)
	if full {
		text = errFull.Reason
	} else if percent >= 80 {
		text = fmt.Sprintf("the store is %d%% full, and rejects new sessions and documents at 100%%: "+
			"shorten their timeouts, or use a larger store", percent)
	}
	c.peering.Problems.Set(health.StoreFull, text)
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

// Fullness implements store.Gauged. It returns the leader's last report.
func (c *Client) Fullness(context.Context) (float64, error) {
	return float64(c.used.Load()) / float64(Capacity), nil
}
