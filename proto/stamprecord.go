package proto

import "time"

// StampRecord stores the purges of one tenant: the current purge epoch, and a stamp for each purged scope.
type StampRecord struct {
	// Epoch grows with each purge and never goes down.
	Epoch uint64
	// Floor applies to all objects of the tenant: a copy is invalid if its fetch began in an epoch lower than Floor.
	Floor uint64
	// Stamps has one stamp for each scope that was purged lately, oldest first. Stamps with an epoch up to Floor are
	// removed, because Floor covers them.
	Stamps []ScopeStamp
}

// ScopeStamp records the last purge of one scope, such as a tag. An object with this Scope is invalid if its fetch began in
// an epoch lower than Epoch.
type ScopeStamp struct {
	Scope  string
	Epoch  uint64
	Raised time.Time // in whole milliseconds; only needed to remove old stamps
}

const (
	stampRecordFields = 4
	scopeStampFields  = 3
	stampSchema       = 1
)

// StampsKey returns the key of a tenant's [StampRecord].
func StampsKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindStamps, ID: "stamps"} }

// Encode returns the msgpack form.
func (r StampRecord) Encode() []byte {
	e := newRecord(stampSchema, stampRecordFields, newerElements{})
	e.uint(r.Epoch)
	e.uint(r.Floor)
	e.array(len(r.Stamps))
	for _, s := range r.Stamps {
		e.array(scopeStampFields)
		e.string(s.Scope)
		e.uint(s.Epoch)
		e.time(s.Raised)
	}
	return e.finish()
}

// DecodeStampRecord reads the msgpack form.
func DecodeStampRecord(p []byte) (StampRecord, error) {
	d := openRecord(p, stampSchema, stampRecordFields)
	r := StampRecord{Epoch: d.uint(), Floor: d.uint()}
	r.Stamps = list(d, scopeStampFields, func(d *decoder) ScopeStamp {
		return ScopeStamp{Scope: d.string(), Epoch: d.uint(), Raised: d.time()}
	})
	return closeRecord(d, "stamps", r)
}
