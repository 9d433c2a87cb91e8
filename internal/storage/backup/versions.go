package backup

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/internal/storage/encryption"
	"klatch/proto"
)

// versions assigns restored records higher versions than any client has seen. Clients use versions as fencing tokens
// and in preconditions, and a node looks for a cookie's version in the store. It is safe for concurrent use after the
// last call to observe.
type versions struct {
	keys   encryption.Keys
	clock  *proto.Clock
	writer uint64
	// replaced holds the version, epoch or term of each replaced record. The clock alone is not enough, because a
	// node's clock may be ahead of this machine's.
	replaced map[proto.Key]uint64
	// tenants returns the single version shared by all tenant records, whose versions are interdependent.
	tenants func() proto.Version
}

func newVersions(keys encryption.Keys) *versions {
	v := &versions{keys: keys, clock: proto.NewClock(time.Now), writer: rand.Uint64() | 1}
	v.replaced = map[proto.Key]uint64{}
	v.tenants = sync.OnceValue(func() proto.Version { return v.next(proto.TenantLogKey(idKey.Tenant), 0) })
	return v
}

// observe records the version of a record about to be replaced. It ignores unreadable records.
func (v *versions) observe(key proto.Key, stored []byte) {
	value, err := v.keys.Decrypt(key, stored)
	if err != nil {
		return
	}
	var version proto.Version
	switch key.Kind {
	case proto.KindSession:
		version = decoded(proto.DecodeSession(value)).Version
	case proto.KindDocument:
		version = decoded(proto.DecodeDocument(value)).Version
	case proto.KindValue:
		version = decoded(proto.DecodeValue(value)).Version
	case proto.KindUser:
		version = decoded(proto.DecodeUser(value)).Version
	case proto.KindTenant:
		if key == proto.TenantLogKey(key.Tenant) {
			version = decoded(proto.DecodeTenantLog(value)).Version
		}
	case proto.KindPurges:
		if purges, err := proto.DecodePurgeRecord(value); err == nil {
			v.replaced[key] = purges.Epoch
		}
	case proto.KindOrigin:
		if feed, err := proto.DecodeChangeRecord(value); err == nil {
			v.replaced[key] = feed.Term
		}
	}
	if version != 0 {
		v.replaced[key] = uint64(version)
		v.clock.Observe(version)
	}
}

// decoded returns record, or an empty one if err is set.
func decoded[T any](record *T, err error) *T {
	if err != nil {
		return new(T)
	}
	return record
}

func (v *versions) next(key proto.Key, restored proto.Version) proto.Version {
	return v.clock.Next(max(restored, proto.Version(v.replaced[key])))
}

// purgeAll returns a record that purges all of a tenant's cached responses, if key names a replaced purge record.
func (v *versions) purgeAll(key proto.Key) (value []byte, ok bool) {
	epoch, ok := v.replaced[key]
	if !ok || key.Kind != proto.KindPurges {
		return nil, false
	}
	return proto.PurgeRecord{Epoch: epoch + 1, Floor: epoch + 1}.Encode(), true
}

// renew returns the record with a new version. Leases are dropped, because their holders have lost them. An undecodable
// record is left unchanged; nodes quarantine it when they read it.
func (v *versions) renew(key proto.Key, value []byte) []byte {
	switch key.Kind {
	case proto.KindSession:
		if s, err := proto.DecodeSession(value); err == nil {
			s.Stamp(v.next(key, s.Version), v.writer)
			s.Changed, s.Lease = s.Version, nil
			return s.Encode()
		}
	case proto.KindDocument:
		if d, err := proto.DecodeDocument(value); err == nil {
			d.Stamp(v.next(key, d.Version), v.writer)
			return d.Encode()
		}
	case proto.KindValue:
		if r, err := proto.DecodeValue(value); err == nil {
			r.Stamp(v.next(key, r.Version), v.writer)
			r.Changes, r.ChangesAfter = nil, r.Version
			return r.Encode()
		}
	case proto.KindUser:
		if p, err := proto.DecodeUser(value); err == nil {
			p.Version = v.next(key, p.Version)
			return p.Encode()
		}
	case proto.KindTenant:
		return v.renewTenants(key, value)
	case proto.KindPurges:
		if purges, err := proto.DecodePurgeRecord(value); err == nil {
			epoch := max(purges.Epoch, v.replaced[key]) + 1
			return proto.PurgeRecord{Epoch: epoch, Floor: epoch}.Encode()
		}
	case proto.KindOrigin:
		if feed, err := proto.DecodeChangeRecord(value); err == nil {
			feed.Holder, feed.Term = proto.Sender{}, max(feed.Term, v.replaced[key])
			return feed.Encode()
		}
	}
	return value
}

// renewTenants advances the tenant shards and the tenant log together, as if the log had just been compacted and then
// modified. A node with an older log therefore reloads all tenants.
func (v *versions) renewTenants(key proto.Key, value []byte) []byte {
	compacted := v.tenants()
	if key != proto.TenantLogKey(key.Tenant) {
		shard, err := proto.DecodeTenantShard(value)
		if err != nil {
			return value
		}
		shard.Through = compacted
		for _, t := range shard.Tenants {
			t.Version = compacted
		}
		return shard.Encode()
	}
	log, err := proto.DecodeTenantLog(value)
	if err != nil {
		return value
	}
	version := v.next(key, max(compacted, log.Version))
	recent := slices.Clone(log.Recent)
	for _, t := range recent {
		t.Version = version
	}
	log.Compacted = compacted
	return log.With(version, v.writer, recent...).Encode()
}
