package appcache

import (
	"context"
	"strings"
	"time"

	"klatch/internal/purge"
)

// A write needs a purge only to reach the other copies of the old value. If the owner knows that there are none, or
// that they all equal the new value, it can skip the purge. That saves a store write for each step of a counter.
//
// The list of members cannot give it that knowledge. While the owner is paused, a get goes to the next node, and its
// client keeps what it loads. So a write's purge also names a second scope, the key's *claim*. A node that finds a
// claim which is not its own has a *rival*. It lets no client keep a load, and runs no write, until it has purged the
// key itself. The rival learns of that purge before it returns, and then has no claim any more.
//
// A compaction can hide a claim. So an owner gives up a claim that has left the store's record. A node that has missed
// compacted purges assumes a rival for every key, until a purge of its own has made all nodes see that compaction.

const (
	claimPrefix = "!"
	// claimTerm ends a claim long before the store discards its generation for its age.
	claimTerm = time.Hour
	// settleScope is purged to make all nodes see a compaction. No client learns of it, and it is no key's claim.
	settleScope = claimPrefix
	// settleWait is how long a get waits for that purge.
	settleWait = 500 * time.Millisecond
)

// claim is this node's right to write a key without a purge. The zero value is none.
type claim struct {
	epoch uint64 // of the purge that has named it
	until time.Time
}

// claimScope returns the purge scope of the claim on a key.
func claimScope(key string) string { return claimPrefix + key }

// isNoClaim selects the scopes that concern the clients.
func isNoClaim(scope string) bool { return !strings.HasPrefix(scope, claimPrefix) }

// updateClaims applies the history of a key's claim scope to its entry.
func (e *entry) updateClaims(history purge.History, now time.Time) {
	if e.claim.epoch <= history.Floor || !now.Before(e.claim.until) {
		e.claim = claim{}
	}
	e.rival = history.Last > e.Accounted || history.Horizon > max(e.Accounted, history.Settled)
	if !e.rival {
		e.Accounted = history.Epoch
	}
}

// canSkipPurge reports whether next, which may be nil, can replace the entry's value without a purge.
func (e *entry) canSkipPurge(next *value) bool {
	if e.claim == (claim{}) || next == nil || len(e.Results) >= maxResults {
		return false
	}
	return !e.lent || (next.equals(e.value) && !next.expires.Before(e.value.expires))
}

// challenge has a rival's claim ended in the background. If too many are waiting, the key's next miss tries again.
func (o *owner) challenge(key entryKey) {
	select {
	case o.rivals <- key:
	default:
	}
}

// endRivalClaims purges the keys that challenge has named, until ctx is done.
func (o *owner) endRivalClaims(ctx context.Context) {
	for {
		byTenant := map[string]map[string]bool{}
		for taken := 0; taken == 0 || (taken < MaxKeys && len(o.rivals) > 0); taken++ {
			select {
			case key := <-o.rivals:
				if byTenant[key.tenant] == nil {
					byTenant[key.tenant] = map[string]bool{}
				}
				byTenant[key.tenant][key.key] = true
			case <-ctx.Done():
				return
			}
		}
		for tenant, keys := range byTenant {
			c := writeCall{Tenant: tenant, Request: PutRequest{Op: endClaim}}
			for key := range keys {
				c.Request.Items = append(c.Request.Items, Fill{Key: key})
			}
			_, _ = o.write(ctx, c) // after a failure, the key's next miss tries again
		}
	}
}

// awaitSettled waits briefly for the purge after which this node no longer assumes a rival for every key of a tenant.
// A node needs that at its start, when the caches are cold, and a miss with a rival gets no lease.
func (o *owner) awaitSettled(ctx context.Context, tenant string) {
	history := o.purges.History(Space(tenant), settleScope)
	if history.Horizon <= history.Settled || history.Unstored {
		return
	}
	o.mu.Lock()
	if o.settling[tenant] == nil && len(o.unsettled) < cap(o.unsettled) {
		o.settling[tenant] = make(chan struct{})
		o.unsettled <- tenant
	}
	done := o.settling[tenant]
	o.mu.Unlock()
	if done != nil {
		o.await(ctx, done, nil, time.Now().Add(settleWait))
	}
}

// settleTenants makes the purges that awaitSettled waits for, until ctx is done.
func (o *owner) settleTenants(ctx context.Context) {
	for {
		select {
		case tenant := <-o.unsettled:
			scopes := []string{settleScope}
			_, _ = o.invalidate(ctx, tenant, purge.Invalidation{Scopes: scopes, Covers: scopes}) // or the next get's
			o.mu.Lock()
			close(o.settling[tenant])
			delete(o.settling, tenant)
			o.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}
