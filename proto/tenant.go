package proto

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// TenantState says whether a tenant is live or removed.
type TenantState uint8

// The states.
const (
	TenantLive    TenantState = 0
	TenantRemoved TenantState = 1 // clients no longer see the tenant's records, but the store may still have some
	TenantSwept   TenantState = 2 // the tenant's records are deleted, or will expire
)

// Tenant is the definition of one tenant. Many goroutines share it, so do not change it.
type Tenant struct {
	Name    string
	Made    Version // the version when the tenant was created; tells the tenant from a removed one with the same name
	Version Version // of the last change
	State   TenantState
	Hosts   []string // normalised host names, ready to compare with the host of a request
	// Settings override the node's settings with the same keys. A later release may have written keys that this release does
	// not know.
	Settings map[string]string

	newer newerElements
}

// Space returns the first part of the keys of the tenant's records. It is different for each tenant, even if a new tenant
// has the name of a removed one. So the new tenant cannot see the old records.
func (t *Tenant) Space() string { return t.Name + "~" + strconv.FormatUint(uint64(t.Made), 36) }

// TenantLog is the record with the latest changes of tenants. Each change is one compare-and-swap of this record. From time to
// time, the changes are moved to the shards; see [TenantShard]. Recent has the tenants whose last change is not in the shards
// yet, ordered by version.
type TenantLog struct {
	Version Version // of the last write
	Writer  uint64  // the boot of the node that made the last write
	Writes  []Write // the last writes of up to MaxWrites nodes, newest last

	Compacted Version // the shards have all changes up to this version
	Recent    []*Tenant

	newer newerElements
}

// TenantShard is a record that stores some of the tenants. The name of a tenant decides which shard stores the tenant.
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

// TenantLogKey returns the key of the [TenantLog]. home is the tenant that stores the definitions of all tenants.
func TenantLogKey(home string) Key { return Key{Tenant: home, Kind: KindTenant, ID: "#log"} }

// TenantShardKey returns the key of a shard. home is the same as in [TenantLogKey].
func TenantShardKey(home string, shard int) Key {
	return Key{Tenant: home, Kind: KindTenant, ID: fmt.Sprintf("#shard-%02d", shard)}
}

// With returns the log after a write that creates or changes tenants. The caller must have set the Version of these tenants
// to version.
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

// Without returns the log after a write that removes the changes whose version is not higher than through. The shards must
// already have these changes.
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

// Encode returns the msgpack form.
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

// DecodeTenantLog reads the msgpack form.
func DecodeTenantLog(p []byte) (*TenantLog, error) {
	d := openRecord(p, tenantSchema, tenantLogFields)
	return closeRecord(d, "tenant log", &TenantLog{
		Version: d.version(), Writer: d.uint(), Writes: d.writes(), Compacted: d.version(), Recent: d.tenants(), newer: d.newer(),
	})
}

// Encode returns the msgpack form.
func (s *TenantShard) Encode() []byte {
	e := newRecord(tenantSchema, tenantShardFields, s.newer)
	e.version(s.Through)
	e.tenants(s.Tenants)
	e.raw(s.newer.encoded)
	return e.finish()
}

// DecodeTenantShard reads the msgpack form.
func DecodeTenantShard(p []byte) (*TenantShard, error) {
	d := openRecord(p, tenantSchema, tenantShardFields)
	return closeRecord(d, "tenant shard", &TenantShard{Through: d.version(), Tenants: d.tenants(), newer: d.newer()})
}

// Encode returns the msgpack form.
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

// decodeTenant reads the msgpack form.
func decodeTenant(p []byte) (*Tenant, error) {
	d := openRecord(p, tenantSchema, tenantFields)
	t := &Tenant{Name: d.string(), Made: d.version(), Version: d.version(), State: TenantState(min(d.uint(), 255)), Hosts: d.strings()}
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

// tenants encodes each tenant as a byte string of its own. So a later release can add elements to a tenant.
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
