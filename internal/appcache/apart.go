package appcache

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"klatch/proto"
)

// This file serves several nodes without gossip, which cannot replicate. A lone one leads like any other. When it finds
// a second node in the store, it proposes a roster in which the nodes are *apart*. Each then leads itself, and its log
// follows the purges of package purge, which go through the store. Loads and invalidations thus stay exact. But no node
// would find a value that another has written, so only a set after a miss stores one.

// setPrefix marks the scope of a key that is purged by a set, which does not count as a delete.
const setPrefix = "="

// ErrNotReplicated reports a write that nodes without gossip cannot run. It has changed nothing.
var ErrNotReplicated = errors.New("several nodes use this store, and some have --gossip off, so they cannot share a " +
	"written value: turn gossip on, or only load and invalidate values")

// apart returns a successor of r in which the nodes are apart.
func (r roster) apart() roster {
	return roster{Version: r.Version, Lineage: newID(), Limit: r.Limit, Apart: true, Waits: r.Apart}
}

// purgeSpace returns the name under which package purge has a tenant's application caches.
func purgeSpace(tenant string) string { return tenant + proto.ApplicationCaches }

// followStore brings a tenant's log up to date, if the nodes are apart.
func (s *Service) followStore(ctx context.Context, tenant string) error {
	v := s.view.Load()
	if !v.isApart || v.log == nil {
		return nil
	}
	stored, err := s.opts.Purges.Changes(ctx, purgeSpace(tenant), v.log.epoch(tenant))
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replica.log != v.log {
		return errChanging
	}
	known := v.log.epoch(tenant)
	if stored.Epoch <= known {
		return nil
	}
	c := change{Tenant: tenant, Epoch: stored.Epoch}
	if stored.Floor > known {
		c.Floor = stored.Floor
		s.replica.values.removeTenant(tenant)
	}
	for scope, epoch := range stored.Purged {
		key := strings.TrimPrefix(scope, setPrefix)
		if epoch > known {
			deleted := max(v.log.generation(tenant, key).Deleted, stored.Purged[key])
			c.Purged = append(c.Purged, generation{Scope: key, Epoch: epoch, Deleted: deleted})
		}
	}
	slices.SortFunc(c.Purged, func(a, b generation) int { return cmp.Compare(a.Epoch, b.Epoch) })
	s.replica.apply(c, time.Now())
	return nil
}

// writeApart is [Service.serveWrite] for nodes that are apart.
func (s *Service) writeApart(ctx context.Context, c writeCall) (PutReply, error) {
	req, scopes := &c.Request, c.Invalidates
	if scopes == nil && req.Op != Put && !req.Op.isDelete() {
		return PutReply{}, ErrNotReplicated
	}
	if err := s.followStore(ctx, c.Tenant); err != nil {
		return PutReply{}, err
	}
	reply := PutReply{Items: make([]PutResult, len(req.Items))}
	s.mu.Lock()
	for i, item := range req.Items {
		reply.Items[i].Status = Missing
		if s.replica.values.find(c.Tenant, item.Key, time.Now()).isShared() {
			reply.Items[i].Status = Deleted
		}
		if req.AfterMiss {
			scopes = append(scopes, setPrefix+item.Key)
		} else {
			scopes = append(scopes, item.Key)
		}
	}
	s.mu.Unlock()
	if s.opts.Serves && !s.view.Load().serves(time.Now()) {
		return PutReply{}, errNoLease
	}
	receipt, err := s.opts.Purges.Invalidate(ctx, purgeSpace(c.Tenant), scopes...)
	if err == nil {
		err = s.followStore(ctx, c.Tenant)
	}
	if err != nil {
		return PutReply{}, err
	}
	reply.Epoch = receipt.Epoch
	if req.Op == Put {
		s.keepApart(c, reply)
	}
	return reply, nil
}

// keepApart stores the values of a set after a miss, unless anything but its own purge has overtaken them. It sets the
// status of each item.
func (s *Service) keepApart(c writeCall, reply PutReply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	req, log := &c.Request, s.replica.log
	isValid := s.roster.Apart && req.AfterMiss && log.continues(c.Tenant, req.Position)
	kept := change{Tenant: c.Tenant, Name: &req.Name}
	for i, item := range req.Items {
		reply.Items[i].Status = Dropped
		if isValid && log.generation(c.Tenant, item.Key).Epoch == reply.Epoch {
			if put := effectOfPut(c.Tenant, req, item, log); put.next != nil {
				reply.Items[i].Status = Stored
				kept.Values = append(kept.Values, *put.next)
			}
		}
	}
	s.replica.apply(kept, time.Now())
}
