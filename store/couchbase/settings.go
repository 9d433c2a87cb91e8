package couchbase

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/store"
)

// Two of Couchbase's settings lose data without failing a request. Open refuses them. An administrator can change them
// at any time, so the Store keeps checking, and reports them in its diagnosis.

// settingsInterval is the pause between two checks.
const settingsInterval = 10 * time.Second

const (
	hasMaxTTL = "the Couchbase bucket or collection has a maximum TTL, which deletes live sessions and " +
		"the cluster's own records: set both to 0, or the collection's to -1"
	hasFallback = "the Couchbase bucket may acknowledge a durable write that has only one copy, so a failover could " +
		"undo a logout: set its durabilityImpossibleFallback to disabled"
)

// unsafeSettings has the result of the last successful check of each setting.
type unsafeSettings struct{ maxTTL, fallback atomic.Bool }

// describe returns the problem and its remedy, or "" if there is none.
func (u *unsafeSettings) describe() string {
	switch {
	case u.maxTTL.Load():
		return hasMaxTTL
	case u.fallback.Load():
		return hasFallback
	}
	return ""
}

// verifySettings checks the settings at the start, through a server of m that is up. It logs a warning for those that
// put no data at risk, and for those that it cannot check.
func (s *Store) verifySettings(c collection, m clusterMap, server int) error {
	ttlErr := s.checkMaxTTL(c, m, server)
	ctx, cancel := context.WithTimeout(s.open, 2*s.opts.KVTimeout) // the start does not depend on the REST API
	defer cancel()
	api := restClient{c.agent, s.opts, server}
	fullEviction, bucketErr := s.checkBucket(ctx, api)
	if problem := s.unsafe.describe(); problem != "" {
		return fmt.Errorf("%w: %s", ErrMisconfigured, problem)
	}
	if ttlErr != nil {
		s.logger.Warn("cannot check yet that the collection has no maximum TTL", zap.Error(ttlErr))
	}
	if bucketErr != nil {
		s.logger.Warn("cannot check that the bucket has full eviction and no durabilityImpossibleFallback",
			zap.Error(bucketErr))
	} else if !fullEviction {
		s.logger.Warn("the bucket keeps all keys in memory, and refuses writes once they fill it: " +
			"set its eviction policy to fullEviction")
	}
	if len(m.servers) == 1 {
		return nil
	}
	var failover struct{ Enabled bool }
	// No data role may read this setting, so an error is the normal result.
	if err := api.get(ctx, "/settings/autoFailover", &failover); err == nil && !failover.Enabled {
		s.logger.Warn("auto-failover is disabled, so the sessions on a failed server stay unavailable: enable it")
	}
	return nil
}

// watchSettings repeats the checks until the store is closed. It picks the server at random, because one that responds
// to probes may still have a full disk, or a REST API that is down.
func (s *Store) watchSettings() {
	for clock.Sleep(s.open, settingsInterval) == nil {
		w := s.client.Load().servers
		t := w.topology()
		for _, server := range rand.Perm(len(t.servers)) {
			if t.states[server].isUp() && t.isActive(server) {
				s.recheckSettings(w.collection(), t.clusterMap, server)
				break
			}
		}
	}
}

func (s *Store) recheckSettings(c collection, m clusterMap, server int) {
	ttlErr := s.checkMaxTTL(c, m, server)
	ctx, cancel := context.WithTimeout(s.open, s.opts.ConnectTimeout)
	defer cancel()
	_, bucketErr := s.checkBucket(ctx, restClient{c.agent, s.opts, server})
	if err := cmp.Or(ttlErr, bucketErr); err != nil {
		s.logger.Debug("cannot check the bucket's settings", zap.Error(err))
	}
}

// checkMaxTTL writes a document without an expiry, and reads back whether it has one. That needs no REST API, and
// leaves it to the server how the settings of the bucket and the collection combine.
func (s *Store) checkMaxTTL(c collection, m clusterMap, server int) error {
	id, ok := m.keyIn(s.ttlProbe, func(chain []int) bool { return chain[0] == server })
	if !ok {
		return fmt.Errorf("server %s has no active vBucket", m.servers[server])
	}
	c.timeout = max(c.timeout, c.durableTimeout) // gocb may still be connecting to the server
	if _, err := c.put(id, nil, store.Any, store.Forever, notDurable); err != nil {
		return described(err)
	}
	doc, readErr := c.getWithExpiry(id)
	if readErr == nil {
		s.unsafe.maxTTL.Store(!doc.expires.IsZero())
	}
	_, err := c.remove(id, store.Any, notDurable)
	return described(cmp.Or(readErr, err))
}

// checkBucket reads the settings that only the REST API reveals. The fallback is unsafe with [Fast] too, where logouts
// and transactions still rely on durable writes.
func (s *Store) checkBucket(ctx context.Context, api restClient) (fullEviction bool, err error) {
	var bucket struct {
		EvictionPolicy               string
		DurabilityImpossibleFallback string // since version 8.0
	}
	if err := api.get(ctx, api.bucketPath(), &bucket); err != nil {
		return false, err
	}
	s.unsafe.fallback.Store(cmp.Or(bucket.DurabilityImpossibleFallback, "disabled") != "disabled")
	return bucket.EvictionPolicy == "fullEviction", nil
}
