package archive

import (
	"math/rand/v2"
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
	// replaced holds the version or epoch of each replaced record. The clock alone is not enough, because a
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
	decoded, err := proto.Decode(key, value)
	if err != nil {
		return
	}
	var version proto.Version
	if rule := key.Kind.Info().Restore; rule != nil {
		version = rule.Version(value)
	}
	switch r := decoded.(type) {
	case *proto.Session:
		version = r.Version
	case *proto.Document:
		version = r.Version
	case *proto.User:
		version = r.Version
	case *proto.TenantLog:
		version = r.Version
	case proto.PurgeRecord:
		v.replaced[key] = r.Epoch
	}
	if version != 0 {
		v.replaced[key] = uint64(version)
		v.clock.Observe(version)
	}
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

// renew returns the record with a new version. Leases are dropped, because their holders have lost them. An
// undecodable record is restored as is; nodes quarantine it when they read it.
//
// The tenant shards and the tenant log advance together, as if the log had just been compacted and then modified. A
// node with an older log therefore reloads all tenants.
func (v *versions) renew(key proto.Key, value []byte) []byte {
	if rule := key.Kind.Info().Restore; rule != nil {
		return rule.Renew(value, func(restored proto.Version) proto.Write {
			return proto.Write{Version: v.next(key, restored), Writer: v.writer}
		})
	}
	decoded, err := proto.Decode(key, value)
	if err != nil {
		return value
	}
	switch r := decoded.(type) {
	case *proto.Session:
		r.Stamp(v.next(key, r.Version), v.writer)
		r.Changed, r.PagesAfter, r.Lease = r.Version, 0, nil
		return r.Encode()
	case *proto.Document:
		r.Stamp(v.next(key, r.Version), v.writer)
		return r.Encode()
	case *proto.User:
		r.Version = v.next(key, r.Version)
		return r.Encode()
	case *proto.TenantShard:
		r.Through = v.tenants()
		for _, t := range r.Tenants {
			t.Version = r.Through
		}
		return r.Encode()
	case *proto.TenantLog:
		r.Compacted = v.tenants()
		version := v.next(key, max(r.Compacted, r.Version))
		for _, t := range r.Recent {
			t.Version = version
		}
		return r.With(version, v.writer, r.Recent...).Encode()
	case proto.PurgeRecord:
		epoch := max(r.Epoch, v.replaced[key]) + 1
		return proto.PurgeRecord{Epoch: epoch, Floor: epoch}.Encode()
	}
	return value
}
