package proto

import "time"

// PurgeRecord stores the purges of one tenant: the current purge epoch, and a stamp for each purged scope.
type PurgeRecord struct {
	// Epoch grows with each purge and never goes down.
	Epoch uint64
	// Floor applies to all objects of the tenant: a copy is invalid if its fetch began in an epoch lower than Floor.
	Floor uint64
	// Generations has one stamp for each scope that was purged lately, oldest first. Stamps with an epoch up to Floor are
	// removed, because Floor covers them.
	Generations []Generation
}

// Generation records the last purge of one scope, such as a tag. An object with this Scope is invalid if its fetch began in
// an epoch lower than Epoch.
type Generation struct {
	Scope string
	Epoch uint64
	Time  time.Time // in whole milliseconds; only needed to remove old stamps
}

const (
	purgeRecordFields = 4
	generationFields  = 3
	purgeSchema       = 1
)

// PurgesKey returns the key of a tenant's [PurgeRecord].
func PurgesKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindPurges, ID: "stamps"} }

// Encode returns the msgpack form.
func (r PurgeRecord) Encode() []byte {
	e := newRecord(purgeSchema, purgeRecordFields, newerElements{})
	e.uint(r.Epoch)
	e.uint(r.Floor)
	e.array(len(r.Generations))
	for _, s := range r.Generations {
		e.array(generationFields)
		e.string(s.Scope)
		e.uint(s.Epoch)
		e.time(s.Time)
	}
	return e.finish()
}

// DecodePurgeRecord reads the msgpack form.
func DecodePurgeRecord(p []byte) (PurgeRecord, error) {
	d := openRecord(p, purgeSchema, purgeRecordFields)
	r := PurgeRecord{Epoch: d.uint(), Floor: d.uint()}
	r.Generations = list(d, generationFields, func(d *decoder) Generation {
		return Generation{Scope: d.string(), Epoch: d.uint(), Time: d.time()}
	})
	return closeRecord(d, "stamps", r)
}
