package backup

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/internal/storage/encryption"
	"klatch/proto"
)

// versions gives restored records versions above all that clients have seen. Clients use them as fencing tokens and in
// conditions, and a node searches the store for the version in a cookie. After the last call of observe, it is safe
// for concurrent use.
type versions struct {
	keys   encryption.Keys
	clock  *proto.Clock
	writer uint64
	// replaced has the version, epoch or term of each replaced record. The clock alone is not enough, because the
	// clock of a node may be ahead of this machine's.
	replaced map[proto.Key]uint64
	// tenants returns one version for all records that define tenants, whose versions depend on each other.
	tenants func() proto.Version
}

func newVersions(keys encryption.Keys) *versions {
	v := &versions{keys: keys, clock: proto.NewClock(time.Now), writer: rand.Uint64() | 1}
	v.replaced = map[proto.Key]uint64{}
	v.tenants = sync.OnceValue(func() proto.Version { return v.next(proto.TenantLogKey(idKey.Tenant), 0) })
	return v
}

// observe notes a record that will be replaced. It ignores records that it cannot read.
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
		if stamps, err := proto.DecodePurgeRecord(value); err == nil {
			v.replaced[key] = stamps.Epoch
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

// decoded returns an empty record after an error.
func decoded[T any](record *T, err error) *T {
	if err != nil {
		return new(T)
	}
	return record
}

func (v *versions) next(key proto.Key, restored proto.Version) proto.Version {
	return v.clock.Next(max(restored, proto.Version(v.replaced[key])))
}

// purgeAll returns a record that purges all cached responses of a tenant, if key names a replaced record of purges.
func (v *versions) purgeAll(key proto.Key) (value []byte, ok bool) {
	epoch, ok := v.replaced[key]
	if !ok || key.Kind != proto.KindPurges {
		return nil, false
	}
	return proto.PurgeRecord{Epoch: epoch + 1, Floor: epoch + 1}.Encode(), true
}

// renew returns a record with a new version. Leases are not restored, because their holders have lost them. A record
// that cannot be decoded stays as it is; nodes set it aside when they read it.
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
		if stamps, err := proto.DecodePurgeRecord(value); err == nil {
			epoch := max(stamps.Epoch, v.replaced[key]) + 1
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

// renewTenants moves the shards and the log of tenants forward together, as if the log had just been compacted and
// then changed. A node that knows an older log therefore reloads all tenants.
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
