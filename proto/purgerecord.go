package proto

import "time"

// PurgeRecord holds a tenant's current purge epoch and the generation of each purged scope.
type PurgeRecord struct {
	// Epoch increases with every purge.
	Epoch uint64
	// Floor invalidates all of the tenant's objects whose fetch began in an earlier epoch.
	Floor uint64
	// Generations has an entry for each recently purged scope, oldest first. Entries at or below Floor are redundant
	// and are dropped.
	Generations []Generation
}

// Generation records the last purge of a scope, such as a tag. Objects in Scope whose fetch began before Epoch are
// invalid.
type Generation struct {
	Scope string
	Epoch uint64
	Time  time.Time // millisecond precision; used only to expire old generations
}

const (
	purgeRecordFields = 4
	generationFields  = 3
	purgeSchema       = 1
)

// PurgesKey returns the key of a tenant's [PurgeRecord].
func PurgesKey(tenant string) Key { return Key{Tenant: tenant, Kind: KindPurges, ID: "stamps"} }

// Encode returns the msgpack encoding.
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

// DecodePurgeRecord decodes the output of [PurgeRecord.Encode].
func DecodePurgeRecord(p []byte) (PurgeRecord, error) {
	d := openRecord(p, purgeSchema, purgeRecordFields)
	r := PurgeRecord{Epoch: d.uint(), Floor: d.uint()}
	r.Generations = list(d, generationFields, func(d *decoder) Generation {
		return Generation{Scope: d.string(), Epoch: d.uint(), Time: d.time()}
	})
	return closeRecord(d, "stamps", r)
}
