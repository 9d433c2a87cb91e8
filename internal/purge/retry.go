package purge

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
)

// A purge that has failed is *unstored* until a retry succeeds. It has no epoch, so nothing tells an object from before
// the purge from a newer one. Meanwhile, no object in its scopes is alive on the nodes that know of it.
//
// The node on which the purge has failed hands it over to its peers, and they all retry. The peers may have a working
// link to the store, or outlive that node. Only a peer that cannot be reached, until all nodes that know of the purge
// have stopped, keeps the old objects.

const (
	// retryInterval is the time between the attempts to store a tenant's unstored purges.
	retryInterval = time.Second
	// maxUnstored limits the scopes of those purges, per tenant. Beyond it, they become one purge of the whole tenant.
	maxUnstored = 16 * MaxScopes
	// handOverTimeout bounds the wait for the peers to take over purges.
	handOverTimeout = time.Second
	// maxNamed limits the tenants that the node's problem names.
	maxNamed = 10
)

// takeOverMethod makes a peer retry a purge.
var takeOverMethod = cluster.Method[writeRequest, struct{}]{Name: "purge.take-over"}

// unstoredPurge is the state of one scope in tenant.unstored.
type unstoredPurge struct {
	failure    uint64 // the value of tenant.failures when the purge of the scope last failed
	handedOver bool   // all live peers know of that failure
}

// PurgeLater takes over a purge that has failed, and returns at once. From then on, no object in the scopes is alive on
// this node, until a retry in the background has stored the purge. The peers are asked to do the same.
func (r *Register) PurgeLater(tenant string, scopes ...string) {
	t := r.tenant(tenant)
	purges := r.addUnstored(t, scopes, false)
	r.tasks.Go(func() { r.handOver(t, purges) })
}

// takeOver serves takeOverMethod.
func (r *Register) takeOver(_ context.Context, req writeRequest) (struct{}, error) {
	if err := validate(req.Scopes); err != nil {
		return struct{}{}, err
	}
	if r.life.Err() != nil {
		return struct{}{}, ErrClosed
	}
	r.addUnstored(r.tenant(req.Tenant), req.Scopes, true)
	return struct{}{}, nil
}

// addUnstored records a failed purge, and starts the retries unless they are running. It returns the new entries of
// t.unstored.
func (r *Register) addUnstored(t *tenant, scopes []string, handedOver bool) map[string]unstoredPurge {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unstored == nil {
		t.unstored = map[string]unstoredPurge{}
		r.tasks.Go(func() { r.retryUntilStored(t) })
	}
	t.failures++
	added := map[string]unstoredPurge{}
	for _, scope := range scopes {
		added[scope] = unstoredPurge{t.failures, handedOver}
	}
	maps.Copy(t.unstored, added)
	if len(t.unstored) > maxUnstored {
		added = map[string]unstoredPurge{whole: {failure: t.failures}}
		t.unstored = maps.Clone(added)
	}
	t.changed()
	return added
}

// retryUntilStored retries a tenant's unstored purges until there are none, or until Close.
func (r *Register) retryUntilStored(t *tenant) {
	for purges := t.nextRetry(); purges != nil; purges = t.nextRetry() {
		err := r.retry(t, purges)
		if r.life.Err() != nil {
			return
		}
		r.reportUnstored(t, err != nil)
		if err != nil {
			maps.DeleteFunc(purges, func(_ string, p unstoredPurge) bool { return p.handedOver })
			r.handOver(t, purges)
		}
		// Pause even after a success. Callers whose contexts keep expiring then cost one retry per interval together.
		if clock.Sleep(r.life, retryInterval) != nil {
			return
		}
	}
}

// nextRetry returns a copy of the unstored purges. If there are none, it returns nil, and the retries must end.
func (t *tenant) nextRetry() map[string]unstoredPurge {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.unstored) == 0 {
		t.unstored = nil
	}
	return maps.Clone(t.unstored)
}

// retry stores purges, and removes them from t.unstored.
func (r *Register) retry(t *tenant, purges map[string]unstoredPurge) error {
	for scopes := range slices.Chunk(slices.Collect(maps.Keys(purges)), MaxScopes) {
		if _, err := r.Purge(r.life, t.name, scopes...); err != nil {
			return err
		}
		// If a peer has made the write, Alive may not know of it yet.
		if err := r.refresh(r.life, t, r.engine.Now()); err != nil {
			return err
		}
		t.mu.Lock()
		for _, scope := range scopes {
			// A purge that has failed again meanwhile stays, because the data may have changed after the write.
			if t.unstored[scope].failure == purges[scope].failure {
				delete(t.unstored, scope)
			}
		}
		t.mu.Unlock()
	}
	return nil
}

// handOver asks all peers to retry purges. If they all agree, it notes that in t.unstored.
func (r *Register) handOver(t *tenant, purges map[string]unstoredPurge) {
	if r.opts.Peers == nil {
		return
	}
	// Close does not cancel this, but waits for it. A short-lived program may exit right after its purge has failed.
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	for scopes := range slices.Chunk(slices.Collect(maps.Keys(purges)), MaxScopes) {
		if !r.askPeers(ctx, writeRequest{t.name, scopes}) {
			continue
		}
		t.mu.Lock()
		for _, scope := range scopes {
			if failure := purges[scope].failure; t.unstored[scope].failure == failure {
				t.unstored[scope] = unstoredPurge{failure, true}
			}
		}
		t.mu.Unlock()
	}
}

// askPeers calls takeOverMethod on all live peers, and reports whether there are any, and all have agreed.
func (r *Register) askPeers(ctx context.Context, req writeRequest) bool {
	results := cluster.CallAll(ctx, others{r.opts.Peers, r.opts.Node}, takeOverMethod, req)
	failed := slices.ContainsFunc(results, func(result cluster.Result[struct{}]) bool { return result.Err != nil })
	return len(results) > 0 && !failed
}

// others is a cluster without this node, and without the members that use another store.
type others struct {
	cluster.Peers
	self string
}

// Members implements cluster.Peers.
func (o others) Members() []cluster.Member {
	return slices.DeleteFunc(slices.Clone(o.Peers.Members()), func(m cluster.Member) bool {
		return m.Name == o.self || m.Unregistered
	})
}

// reportUnstored notes whether the last retry of a tenant's purges has failed, and updates the node's problem.
func (r *Register) reportUnstored(t *tenant, failed bool) {
	r.failingMu.Lock()
	defer r.failingMu.Unlock()
	if failed {
		r.failing[t.name] = true
	} else {
		delete(r.failing, t.name)
	}
	names := slices.Sorted(maps.Keys(r.failing))
	r.opts.Problems.SetIf(len(names) > 0, health.InvalidationsUnstored,
		"invalidations of %s are not stored yet: this node retries them, and does not cache their values meanwhile; "+
			"restore its link to the store",
		strings.Join(names[:min(len(names), maxNamed)], ", "))
}
