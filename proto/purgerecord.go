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
func (r PurgeRecord) Encode() []byte { return encodeRecord(r.wire, 0) }

// DecodePurgeRecord decodes the output of [PurgeRecord.Encode].
func DecodePurgeRecord(p []byte) (PurgeRecord, error) {
	return byValue(decodeRecord(p, "stamps", (*PurgeRecord).wire))
}

func (r *PurgeRecord) wire(c *codec) {
	c.record(purgeSchema, purgeRecordFields, 0)
	c.uint(&r.Epoch)
	c.uint(&r.Floor)
	tuples(c, &r.Generations, generationFields, func(c *codec, g *Generation) {
		c.string(&g.Scope)
		c.uint(&g.Epoch)
		c.time(&g.Time)
	})
}
