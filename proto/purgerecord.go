package proto

import (
	"math"
	"strconv"
	"strings"
	"time"
)

// PurgeRecord holds a tenant's purge epoch and the generations of purged scopes. A tenant has a chain of these records,
// which starts at level 0 with the current epoch and the newest generations.
type PurgeRecord struct {
	// Epoch increases with every purge.
	Epoch uint64
	// Floor invalidates all of the tenant's objects whose fetch began in an earlier epoch.
	Floor uint64
	// Generations has an entry for each recently purged scope, oldest first. Entries at or below Floor are redundant
	// and are dropped.
	Generations []Generation
	// Older refers to the record with the earlier generations. It is zero if there are none.
	Older PurgeLink
}

// PurgeLink refers to the next [PurgeRecord] of a chain.
type PurgeLink struct {
	Level int    // higher than that of the referring record
	Epoch uint64 // of the next record, when the link was made
}

// Generation records the last purge of a scope, such as a tag. Objects in Scope whose fetch began before Epoch are
// invalid.
type Generation struct {
	Scope string
	Epoch uint64
	Time  time.Time // millisecond precision; used only to expire old generations
}

const (
	purgeRecordFields = 6
	generationFields  = 3
	purgeSchema       = 2
)

// ApplicationCaches, appended to a tenant, names the purges of its application caches. They have their own epoch, but
// their records belong to the tenant, and are removed with it.
const ApplicationCaches = "/applications"

// PurgesKey returns the key of a tenant's [PurgeRecord] at level 0. tenant may end with [ApplicationCaches].
func PurgesKey(tenant string) Key {
	if tenant, ok := strings.CutSuffix(tenant, ApplicationCaches); ok {
		return Key{Tenant: tenant, Kind: KindPurges, ID: "applications"}
	}
	return Key{Tenant: tenant, Kind: KindPurges, ID: "stamps"}
}

// Key returns the key of the record that l refers to.
func (l PurgeLink) Key(tenant string) Key {
	key := PurgesKey(tenant)
	key.ID += "-" + strconv.Itoa(l.Level)
	return key
}

// Encode returns the msgpack encoding.
func (r PurgeRecord) Encode() []byte { return EncodeRecord(r.wire, 0) }

// DecodePurgeRecord decodes the output of [PurgeRecord.Encode].
func DecodePurgeRecord(p []byte) (PurgeRecord, error) {
	return byValue(DecodeRecord(p, "purge record", (*PurgeRecord).wire))
}

func (r *PurgeRecord) wire(c *Codec) {
	c.Record(purgeSchema, purgeRecordFields, 0)
	c.Uint(&r.Epoch)
	c.Uint(&r.Floor)
	Tuples(c, &r.Generations, generationFields, func(c *Codec, g *Generation) {
		c.String(&g.Scope)
		c.Uint(&g.Epoch)
		c.Time(&g.Time)
	})
	Clamped(c, &r.Older.Level, math.MaxInt)
	c.Uint(&r.Older.Epoch)
}
