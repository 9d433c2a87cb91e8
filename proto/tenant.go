package proto

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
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

	newer newerElements
}

// Space returns the key prefix of the tenant's records. It is unique even if a name is reused, so a new tenant never
// sees its predecessor's records.
func (t *Tenant) Space() string { return t.Name + "~" + strconv.FormatUint(uint64(t.Made), 36) }

// TenantLog is the record of recent tenant changes. Every change is a compare-and-swap on this record, and changes are
// periodically compacted into shards; see [TenantShard]. Recent holds the tenants not yet compacted, in version order.
type TenantLog struct {
	Version Version // of the last write
	Writer  uint64  // incarnation of the last writer
	Writes  []Write // latest write of up to MaxWrites nodes, newest last

	Compacted Version // the shards have all changes up to this version
	Recent    []*Tenant

	newer newerElements
}

// TenantShard is a record holding a subset of the tenants, partitioned by name.
type TenantShard struct {
	Through Version // the shard has all changes up to this version
	Tenants []*Tenant

	newer newerElements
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
	next := *l
	next.Version, next.Writer = version, writer
	next.Writes = remember(l.Writes, Write{Version: version, Writer: writer})
	next.Recent = make([]*Tenant, 0, len(l.Recent)+len(changed))
	spaces := make(map[string]bool, len(changed))
	for _, t := range changed {
		spaces[t.Space()] = true
	}
	for _, t := range l.Recent {
		if !spaces[t.Space()] {
			next.Recent = append(next.Recent, t)
		}
	}
	next.Recent = append(next.Recent, changed...)
	return &next
}

// Without returns a copy of the log without the changes up to and including through, which must already be in the
// shards.
func (l *TenantLog) Without(through, version Version, writer uint64) *TenantLog {
	next := *l
	next.Version, next.Writer = version, writer
	next.Writes = remember(l.Writes, Write{Version: version, Writer: writer})
	next.Compacted, next.Recent = through, nil
	for _, t := range l.Recent {
		if t.Version > through {
			next.Recent = append(next.Recent, t)
		}
	}
	return &next
}

// Encode returns the msgpack encoding.
func (l *TenantLog) Encode() []byte {
	e := newRecord(tenantSchema, tenantLogFields, l.newer)
	e.version(l.Version)
	e.uint(l.Writer)
	e.writes(l.Writes)
	e.version(l.Compacted)
	e.tenants(l.Recent)
	e.raw(l.newer.encoded)
	return e.finish()
}

// DecodeTenantLog decodes the output of [TenantLog.Encode].
func DecodeTenantLog(p []byte) (*TenantLog, error) {
	d := openRecord(p, tenantSchema, tenantLogFields)
	return closeRecord(d, "tenant log", &TenantLog{
		Version: d.version(), Writer: d.uint(), Writes: d.writes(), Compacted: d.version(),
		Recent: d.tenants(), newer: d.newer(),
	})
}

// Encode returns the msgpack encoding.
func (s *TenantShard) Encode() []byte {
	e := newRecord(tenantSchema, tenantShardFields, s.newer)
	e.version(s.Through)
	e.tenants(s.Tenants)
	e.raw(s.newer.encoded)
	return e.finish()
}

// DecodeTenantShard decodes the output of [TenantShard.Encode].
func DecodeTenantShard(p []byte) (*TenantShard, error) {
	d := openRecord(p, tenantSchema, tenantShardFields)
	return closeRecord(d, "tenant shard", &TenantShard{Through: d.version(), Tenants: d.tenants(), newer: d.newer()})
}

// Encode returns the msgpack encoding.
func (t *Tenant) Encode() []byte {
	e := newRecord(tenantSchema, tenantFields, t.newer)
	e.string(t.Name)
	e.version(t.Made)
	e.version(t.Version)
	e.uint(uint64(t.State))
	e.strings(t.Hosts)
	e.array(2 * len(t.Settings))
	for _, key := range slices.Sorted(maps.Keys(t.Settings)) {
		e.string(key)
		e.string(t.Settings[key])
	}
	e.raw(t.newer.encoded)
	return e.finish()
}

func decodeTenant(p []byte) (*Tenant, error) {
	d := openRecord(p, tenantSchema, tenantFields)
	t := &Tenant{
		Name: d.string(), Made: d.version(), Version: d.version(), State: TenantState(min(d.uint(), 255)),
		Hosts: d.strings(),
	}
	settings := d.array(0)
	if settings%2 != 0 {
		d.fail(fmt.Errorf("%w: settings of length %d", ErrCorrupt, settings))
	}
	t.Settings = make(map[string]string, settings/2)
	for range settings / 2 {
		key := d.string()
		t.Settings[key] = d.string()
	}
	t.newer = d.newer()
	return closeRecord(d, "tenant", t)
}

// tenants encodes each tenant as a separate byte string, so that newer releases can append elements to it.
func (e *encoder) tenants(all []*Tenant) {
	e.array(len(all))
	for _, t := range all {
		e.bytes(t.Encode())
	}
}

func (d *decoder) tenants() []*Tenant {
	n := d.array(0)
	all := make([]*Tenant, 0, n)
	for range n {
		encoded := d.bytes()
		if d.err != nil {
			return nil
		}
		t, err := decodeTenant(encoded)
		if err != nil {
			d.fail(err)
			return nil
		}
		all = append(all, t)
	}
	return all
}
