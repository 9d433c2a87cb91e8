package proto

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// TenantState is a tenant's lifecycle state.
type TenantState uint8

// The states.
const (
	TenantLive    TenantState = 0
	TenantRemoved TenantState = 1 // hidden from clients, but records may remain in the store
	TenantSwept   TenantState = 2 // all records are deleted or left to expire
)

// Tenant is a tenant's definition. It is shared between goroutines and must not be modified.
type Tenant struct {
	Name    string
	Made    Version // version at creation; distinguishes tenants that reuse a name
	Version Version // of the last change
	State   TenantState
	Hosts   []string // normalized for comparison with request hosts
	// Settings override the node's settings of the same name. They may include keys from a newer release.
	Settings map[string]string

	newer *NewerElements
}

// Space returns the key prefix of the tenant's records. It is unique even if a name is reused, so a new tenant never
// sees its predecessor's records.
func (t *Tenant) Space() string { return t.Name + "~" + strconv.FormatUint(uint64(t.Made), 36) }

// TenantName returns the name in a key prefix from [Tenant.Space].
func TenantName(space string) string {
	name, _, _ := strings.Cut(space, "~")
	return name
}

// TenantLog is the record of recent tenant changes. Every change is a compare-and-swap on this record, and changes are
// periodically compacted into shards; see [TenantShard]. Recent holds the tenants not yet compacted, in version order.
type TenantLog struct {
	Version Version // of the last write
	Writer  uint64  // incarnation of the last writer
	Writes  []Write // latest write of up to MaxWrites nodes, newest last

	Compacted Version // the shards have all changes up to this version
	Recent    []*Tenant

	newer *NewerElements
}

// TenantShard is a record holding a subset of the tenants, partitioned by name.
type TenantShard struct {
	Through Version // the shard has all changes up to this version
	Tenants []*Tenant

	newer *NewerElements
}

// TenantShards is the number of shards.
const TenantShards = 64

const (
	tenantLogFields   = 6
	tenantShardFields = 3
	tenantFields      = 7
	tenantSchema      = 1
)

// TenantLogKey returns the key of the [TenantLog]. home is the tenant under which all definitions are stored.
func TenantLogKey(home string) Key { return Key{Tenant: home, Kind: KindTenant, ID: "#log"} }

// TenantShardKey returns the key of a shard. home is the same as in [TenantLogKey].
func TenantShardKey(home string, shard int) Key {
	return Key{Tenant: home, Kind: KindTenant, ID: fmt.Sprintf("#shard-%02d", shard)}
}

// With returns a copy of the log with the changed tenants added or replaced. Their Version must already be set to
// version.
func (l *TenantLog) With(version Version, writer uint64, changed ...*Tenant) *TenantLog {
	spaces := make(map[string]bool, len(changed))
	for _, t := range changed {
		spaces[t.Space()] = true
	}
	next := l.next(version, writer, func(t *Tenant) bool { return spaces[t.Space()] })
	next.Recent = append(next.Recent, changed...)
	return next
}

// Without returns a copy of the log without the changes up to and including through, which must already be in the
// shards.
func (l *TenantLog) Without(through, version Version, writer uint64) *TenantLog {
	next := l.next(version, writer, func(t *Tenant) bool { return t.Version <= through })
	next.Compacted = through
	return next
}

// next returns a copy of the log for its next write, without the tenants for which drop returns true.
func (l *TenantLog) next(version Version, writer uint64, drop func(*Tenant) bool) *TenantLog {
	next := *l
	next.Version, next.Writer = version, writer
	next.Writes = Remember(l.Writes, Write{Version: version, Writer: writer})
	next.Recent = slices.DeleteFunc(slices.Clone(l.Recent), drop)
	return &next
}

// Encode returns the msgpack encoding.
func (l *TenantLog) Encode() []byte { return EncodeRecord(l.wire, 0) }

// DecodeTenantLog decodes the output of [TenantLog.Encode].
func DecodeTenantLog(p []byte) (*TenantLog, error) {
	return DecodeRecord(p, "tenant log", (*TenantLog).wire)
}

func (l *TenantLog) wire(c *Codec) {
	c.Record(tenantSchema, tenantLogFields, l.newer.Len())
	c.Version(&l.Version)
	c.Uint(&l.Writer)
	c.Writes(&l.Writes)
	c.Version(&l.Compacted)
	List(c, &l.Recent, 1, (*Codec).tenant)
	c.Newer(&l.newer)
}

// Encode returns the msgpack encoding.
func (s *TenantShard) Encode() []byte { return EncodeRecord(s.wire, 0) }

// DecodeTenantShard decodes the output of [TenantShard.Encode].
func DecodeTenantShard(p []byte) (*TenantShard, error) {
	return DecodeRecord(p, "tenant shard", (*TenantShard).wire)
}

func (s *TenantShard) wire(c *Codec) {
	c.Record(tenantSchema, tenantShardFields, s.newer.Len())
	c.Version(&s.Through)
	List(c, &s.Tenants, 1, (*Codec).tenant)
	c.Newer(&s.newer)
}

// Encode returns the msgpack encoding.
func (t *Tenant) Encode() []byte { return EncodeRecord(t.wire, 0) }

func decodeTenant(p []byte) (*Tenant, error) {
	return DecodeRecord(p, "tenant", (*Tenant).wire)
}

func (t *Tenant) wire(c *Codec) {
	c.Record(tenantSchema, tenantFields, t.newer.Len())
	c.String(&t.Name)
	c.Version(&t.Made)
	c.Version(&t.Version)
	Clamped(c, &t.State, math.MaxUint8)
	c.strings(&t.Hosts)
	c.settings(&t.Settings)
	c.Newer(&t.newer)
}

// settings codes a map as a flat array of keys and values, sorted by key.
func (c *Codec) settings(m *map[string]string) {
	keys := slices.Sorted(maps.Keys(*m))
	set(c, m, map[string]string{})
	List(c, &keys, 2, func(c *Codec, key *string) {
		c.String(key)
		value := (*m)[*key]
		c.String(&value)
		if c.decoding {
			(*m)[*key] = value
		}
	})
}

// tenant codes a tenant as a byte string, so that newer releases can append elements to it.
func (c *Codec) tenant(t **Tenant) {
	if !c.decoding {
		c.Bytes(new((*t).Encode()))
		return
	}
	decoded, err := decodeTenant(c.view())
	c.fail(err)
	*t = decoded
}
