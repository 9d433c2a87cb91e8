package appcache

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/purge"
	"klatch/proto"
)

// This file serves several nodes without gossip, which cannot replicate. A lone one leads like any other. When it finds
// a second node in the store, it proposes a roster in which the nodes are *apart*. Each then leads itself, and its log
// follows the purges of package purge, which go through the store. Loads and invalidations thus stay exact. But no node
// would find a value that another has written, so only a set after a miss stores one.

// ErrNotReplicated reports a write that nodes without gossip cannot run. It has changed nothing.
var ErrNotReplicated = errors.New("several nodes use this store, and some have --gossip off, so they cannot share a " +
	"written value: turn gossip on, or only load and invalidate values")

// purgeSpace returns the name under which package purge has a tenant's application caches.
func purgeSpace(tenant string) string { return tenant + proto.ApplicationCaches }

// followStore returns a view that has all purges of a tenant that have returned.
func (s *Service) followStore(ctx context.Context, tenant string) (*view, error) {
	v := s.view.Load()
	if !v.serves(time.Now()) {
		return nil, errNoLease
	}
	if !v.isApart {
		return v, nil
	}
	stored, err := s.opts.Purges.Changes(ctx, purgeSpace(tenant), v.log.epoch(tenant))
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil || s.replica.log != v.log {
		return nil, cmp.Or(err, errChanging)
	}
	known, now := v.log.epoch(tenant), time.Now()
	// The store discards old generations, so a node that has not followed it for long may lack some.
	if clock.Elapsed(s.replica.followed[tenant], now) > purge.DefaultLifetime/2 {
		stored.Floor = stored.Epoch
	}
	s.replica.followed[tenant] = now
	if stored.Floor > known {
		s.replica.values.removeTenant(tenant)
		s.replica.apply(change{Tenant: tenant, Epoch: stored.Floor, Floor: stored.Floor}, now)
	}
	maps.DeleteFunc(stored.Purged, func(_ string, epoch uint64) bool { return epoch <= max(known, stored.Floor) })
	byEpoch := func(a, b string) int { return cmp.Compare(stored.Purged[a], stored.Purged[b]) }
	for _, scope := range slices.SortedFunc(maps.Keys(stored.Purged), byEpoch) {
		key, _, isSet := strings.Cut(scope, " ")
		last := v.log.generation(tenant, key)
		// Invalidated gets the purge before the last, since any purge makes an earlier set stale here.
		g := generation{Scope: key, Epoch: stored.Purged[scope], Deleted: last.Deleted, Invalidated: last.Epoch}
		if !isSet {
			g.Deleted = g.Epoch
		}
		s.replica.apply(change{Tenant: tenant, Epoch: g.Epoch, Purged: []generation{g}}, now)
	}
	return v, nil
}

// writeApart is [Service.serveWrite] for nodes that are apart.
func (s *Service) writeApart(ctx context.Context, c writeCall) (PutReply, error) {
	req := &c.Request
	if c.Invalidates == nil && req.Op != Put && !req.Op.isDelete() {
		return PutReply{}, ErrNotReplicated
	}
	// A node without the HTTP API has just read the roster. Any other needs its lease, since a founder waits for that.
	v, err := s.followStore(ctx, c.Tenant)
	if s.opts.Serves && (err != nil || !v.isApart) {
		return PutReply{}, cmp.Or(err, errChanging)
	}
	isPurged := func(item Fill) bool { return v.log.generation(c.Tenant, item.Key).Epoch > req.Epoch }
	s.mu.Lock()
	if req.AfterMiss && (!v.log.knows(c.Tenant, req.Position) || slices.ContainsFunc(req.Items, isPurged)) {
		s.mu.Unlock()
		return PutReply{v.log.epoch(c.Tenant), slices.Repeat([]PutResult{{Status: Stale}}, len(req.Items))}, nil
	}
	items, scopes := make([]PutResult, len(req.Items)), req.keys()
	if c.Invalidates != nil {
		scopes = c.Invalidates.Scopes
	}
	now := time.Now()
	for i, item := range req.Items {
		items[i].Status = Dropped
		if req.AfterMiss {
			scopes[i] += " " + req.ID // so that it neither counts as a delete, nor hides another set
		} else if req.Op != Put {
			items[i].Status = effectOf(Delete, item, s.replica.values.find(c.Tenant, item.Key, now), now).status
		}
	}
	s.mu.Unlock()
	receipt, err := s.opts.Purges.Invalidate(ctx, purgeSpace(c.Tenant), scopes...)
	if err != nil || !req.AfterMiss {
		return PutReply{receipt.Epoch, items}, err
	}
	_, _ = s.followStore(ctx, c.Tenant) // after a failure, no key has the purge's epoch
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, item := range req.Items {
		g, put := v.log.generation(c.Tenant, item.Key), effectOfPut(c.Tenant, req, item, v.log)
		if s.replica.log == v.log && g.Epoch == receipt.Epoch && g.Invalidated <= req.Epoch && put.next != nil {
			items[i].Status = Stored
			s.replica.apply(change{Tenant: c.Tenant, Name: &req.Name, Values: []value{*put.next}}, time.Now())
		}
	}
	return PutReply{receipt.Epoch, items}, nil
}
